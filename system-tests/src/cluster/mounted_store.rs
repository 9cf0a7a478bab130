//! A directory as remote storage, on a filesystem that can be unmounted under the running nodes.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::Context as _;

use super::events::EventSource;
use super::rule_log::RuleLog;
use super::run_folder::detach;
use super::{Disk, MIB};
use crate::cluster::backend::{Backend as _, Host, Loopback, Medium};
use crate::wait::{self, Probe, TIMEOUT};

const SIZE_BYTES: u64 = 4096 * MIB;
/// The free space left when simulating a full remote store: enough for a health probe or a manifest, but not for a
/// large segment.
const LEFT_WHEN_FULL_BYTES: u64 = 64 << 10;

const UNMOUNTED: &str = "unmounted";
const FULL: &str = "full";
const BROKEN: &str = "broken";

/// A cluster's remote storage directory. The nodes are configured with its mount point.
#[derive(Debug)]
pub(crate) struct MountedStore {
    /// The filesystem that holds the store's objects, or `None` while the store is unmounted.
    disk: Option<Disk>,
    path: PathBuf,
    host: Arc<dyn Host>,
    rule_log: OnceLock<Arc<RuleLog>>,
    /// Records the store's faults for the report.
    pub(super) events: EventSource,
}

impl MountedStore {
    pub(super) fn create(folder: &Path) -> anyhow::Result<Self> {
        let host = Loopback.hosts(&folder.join("remote"), &[1])?.pop().context("there is no host")?;
        let disk = mount(&host)?;
        Ok(Self {
            path: disk.path().into(),
            disk: Some(disk),
            host,
            rule_log: OnceLock::new(),
            events: EventSource::default(),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn log_rules_in(&self, log: &Arc<RuleLog>) {
        self.rule_log.get_or_init(|| Arc::clone(log));
        self.disk.iter().for_each(|disk| _ = disk.rule_log.get_or_init(|| Arc::clone(log)));
    }

    pub(crate) fn disk(&self) -> anyhow::Result<&Disk> {
        self.disk.as_ref().context("the store is not mounted")
    }

    /// Unmounts the store. The mount point remains a writable directory, without the store's objects.
    pub(crate) fn unmount(&mut self) -> anyhow::Result<()> {
        let Some(disk) = self.disk.take() else { return Ok(()) };
        disk.repair()?;
        self.events.set(UNMOUNTED, true);
        // Unmount lazily, because a plain unmount would fail while a node has an object open.
        detach(&self.path).context("unmounting the store")
    }

    pub(crate) fn fill(&self) -> anyhow::Result<()> {
        let disk = self.disk()?;
        self.events.set(FULL, true);
        disk.resize(disk.usage()?.used_bytes + LEFT_WHEN_FULL_BYTES)
    }

    pub(crate) fn break_writes(&self) -> anyhow::Result<()> {
        self.disk()?.break_writes()?;
        self.events.set(BROKEN, true);
        Ok(())
    }

    /// Remounts the store and clears its faults. Files written to the bare mount point become hidden.
    pub(crate) fn repair(&mut self) -> anyhow::Result<()> {
        if self.disk.is_none() {
            // Retry in case the previous mount is still shutting down. `unmount` only detached it lazily, so it lives
            // on until the nodes have closed their last file on it.
            self.disk = Some(wait::until(TIMEOUT, || mount(&self.host).map(Probe::Ready))?);
            self.rule_log.get().into_iter().for_each(|log| self.log_rules_in(log));
        }
        let disk = self.disk()?;
        disk.repair()?;
        for fault in [UNMOUNTED, FULL, BROKEN] {
            self.events.set(fault, false);
        }
        disk.resize(SIZE_BYTES)
    }

    /// Returns the offset range of each fully uploaded segment of a partition. The ranges are parsed from the file
    /// names of the segments' manifests.
    pub(crate) fn segments(&self, topic_id: &str, partition: i32) -> anyhow::Result<Vec<Range<i64>>> {
        let pattern = format!("./*/v1/topics/{topic_id}/{partition}/segments/*");
        let names = self.disk()?.output(&format!("find . -path '{pattern}' -printf '%f\\n'"))?;
        let offsets = |name: &str| {
            let mut fields = name.split('_');
            let end = fields.next()?.parse().ok()?;
            Some(fields.next()?.parse().ok()?..end)
        };
        Ok(names.lines().filter_map(offsets).collect())
    }
}

/// Mounts the store's disk. The disk is created with a quotafs control socket, because a disk that has one keeps its
/// files across a remount.
fn mount(host: &Arc<dyn Host>) -> anyhow::Result<Disk> {
    Disk::create(host, "store", Medium::Quota { bytes: SIZE_BYTES, power_loss: false }, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_while_it_is_unmounted_is_hidden_afterwards() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = MountedStore::create(directory.path()).unwrap();
        store.disk().unwrap().shell("touch object").unwrap();

        store.unmount().unwrap();
        assert_eq!(std::fs::read_dir(store.path()).unwrap().count(), 0);
        std::fs::write(store.path().join("stray"), "").unwrap();

        store.repair().unwrap();
        assert_eq!(store.disk().unwrap().output("ls").unwrap(), "object");
    }
}
