//! Waits for scenarios in Rust that the conditions of scenario files have replaced.

use anyhow::Context as _;

use crate::clients::operator::PartitionView;
use crate::clients::workload::{Group, Written};
use crate::cluster::Cluster;
use crate::engine::{TestContext, none_of};
use crate::wait::Probe;

impl TestContext {
    /// Waits until every partition of `topic` satisfies `wanted`.
    ///
    /// # Errors
    /// When the wait times out.
    #[deprecated(note = "scenario files have conditions for this; see `testbed::TestBed`")]
    pub fn partitions(
        &self,
        condition: &str,
        cluster: &Cluster,
        topic: &str,
        wanted: impl Fn(&PartitionView) -> bool,
    ) -> anyhow::Result<()> {
        let operator = cluster.operator();
        self.until(condition, || {
            let partitions = operator.partitions(topic);
            // Check for a dead node before checking the request's result, so that the exit is reported instead of
            // the connection error that it causes.
            if let Some(death) = cluster.death() {
                return Ok(Probe::Hopeless(death));
            }
            let partitions = partitions?.with_context(|| format!("there is no topic {topic}"))?;
            let unwanted = partitions.iter().filter(|partition| !wanted(partition));
            Ok(none_of(unwanted.map(|partition| partition.describe(topic))))
        })
    }

    /// Waits until node 1 stores the partitions `first` and `second` in different log directories. Returns the index
    /// of the directory that holds `first`.
    ///
    /// # Errors
    /// When they stay in the same directory.
    #[deprecated(note = "scenario files have conditions for this; see `testbed::TestBed`")]
    pub fn directories_apart(&self, cluster: &Cluster, first: &str, second: &str) -> anyhow::Result<usize> {
        self.until(&format!("{first} and {second} have directories of their own"), || {
            Ok(match (cluster.directory_of(1, first)?, cluster.directory_of(1, second)?) {
                (Some(first), Some(second)) if first != second => Probe::Ready(first),
                places => Probe::NotYet(format!("they are in {places:?}")),
            })
        })
    }

    /// Waits until every log directory uses less than `bytes`. The usage includes the ballast file, with which the
    /// broker reserves space for when the disk fills.
    ///
    /// # Errors
    /// When a log directory still uses too much space at the timeout.
    #[deprecated(note = "scenario files have conditions for this; see `testbed::TestBed`")]
    pub fn space_is_back(&self, cluster: &Cluster, bytes: u64) -> anyhow::Result<()> {
        self.until("the space is back", || {
            if let Some(death) = cluster.death() {
                return Ok(Probe::Hopeless(death));
            }
            let disks = cluster.nodes().iter().flat_map(|node| &node.directories);
            let used = disks.map(|disk| Ok(disk.usage()?.used_bytes)).collect::<anyhow::Result<Vec<_>>>()?;
            Ok(Probe::holds(used.iter().all(|used| *used < bytes), || format!("{used:?} bytes are in use")))
        })
    }

    /// Waits until a group has received at least as many records as were acknowledged.
    ///
    /// # Errors
    /// When the wait times out.
    #[deprecated(note = "scenario files have conditions for this; see `testbed::TestBed`")]
    pub fn group_catches_up(&self, group: &Group, written: &Written) -> anyhow::Result<()> {
        let acknowledged = written.acknowledged();
        self.until("the consumer group has caught up", || {
            let read = group.count();
            Ok(Probe::holds(read >= acknowledged, || format!("{read} of {acknowledged} records are read")))
        })
    }
}
