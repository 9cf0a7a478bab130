//! The layout of a cluster.

use std::collections::BTreeMap;

use crate::cluster::backend::Medium;

/// One mebibyte.
pub const MIB: u64 = 1 << 20;

/// The shape of a cluster. Each node is both a broker and a controller, and has its own disks.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The number of nodes.
    pub nodes: u8,
    /// The size of each log directory of a node.
    pub directories_bytes: Vec<u64>,
    /// The size of the disk that holds a node's metadata.
    pub metadata_bytes: u64,
    /// Whether to use ordinary directories instead of size-limited filesystems, for benchmarks.
    pub plain: bool,
    /// Whether nodes have small segments and short timeouts in place of their defaults.
    pub quick: bool,
    /// Whether the test needs to partition or throttle the network between nodes.
    pub links: bool,
    /// Whether the test needs to shift the nodes' clocks.
    pub clocks: bool,
    /// Whether the disks can simulate a power loss.
    pub power_loss: bool,
    /// The size of the ballast, a preallocated file that the broker deletes to regain working space when the disk
    /// fills. Applies only to brokers that support it.
    pub ballast_bytes: u64,
    /// Properties for every node, on top of those that the runner sets.
    pub properties: BTreeMap<String, String>,
}

impl Layout {
    /// `nodes` nodes, each with `directories` log directories of 64 MiB.
    #[must_use]
    pub fn new(nodes: u8, directories: usize) -> Self {
        Self {
            nodes,
            directories_bytes: vec![64 * MIB; directories],
            metadata_bytes: 256 * MIB,
            plain: false,
            quick: true,
            links: false,
            clocks: false,
            power_loss: false,
            ballast_bytes: 8 * MIB,
            properties: BTreeMap::new(),
        }
    }

    /// Gives every log directory this size.
    #[must_use]
    pub fn directory_bytes(mut self, bytes: u64) -> Self {
        self.directories_bytes.fill(bytes);
        self
    }

    /// Sets a property of every node.
    #[must_use]
    pub fn property(mut self, key: &str, value: impl ToString) -> Self {
        self.properties.insert(key.into(), value.to_string());
        self
    }

    /// The kind of storage to use for a disk of `bytes`: a plain directory or a size-limited filesystem.
    pub(super) const fn medium(&self, bytes: u64) -> Medium {
        if self.plain { Medium::Folder } else { Medium::Quota { bytes, power_loss: self.power_loss } }
    }

    /// The ids of the nodes, from 1.
    pub fn node_ids(&self) -> impl Iterator<Item = u8> + use<> {
        1..=self.nodes
    }
}
