//! I/O errors that leave the rest of a disk working: bad sectors and failed syncs.

use std::ops::Range;

use super::World;
use super::faults::{change_disk, effect};
use super::health::Disturbance;
use crate::check::{Kind, report};
use crate::os::disk::Disk;
use crate::os::{DiskId, clock};
use crate::plan::{NodeId, Place};
use crate::random::Random;

const SECTOR_BYTES: usize = 512;
/// The other partitions must be served within this time.
const PROBE_MS: u64 = 20_000;

impl World {
    /// The node counts as working while it has the bad sectors, so every rule for such nodes applies to it.
    pub(super) async fn break_sectors(
        &'static self,
        mut disturbance: Disturbance,
        node: NodeId,
        place: Place,
        sectors: usize,
        duration_ms: u64,
    ) -> Option<()> {
        let (topic, partition) = self.locate(place)?;
        let (disk, path) = self.find_log(node, &topic, partition)?;
        let mut random = Random::new(self.draw(Random::next));
        let (file, bytes) = change_disk(disk, |disk| make_unreadable(disk, &path, sectors, &mut random))?;
        tracing::info!("bytes {bytes:?} of {file} of node {node} are unreadable");
        self.note_loss(node, true);
        self.note_corruption(node);

        clock::sleep(duration_ms).await;
        let is_only_event = || self.health.borrow().events_since_whole == 1;
        if is_only_event()
            && let Err(error) = self.probe(PROBE_MS, Some(place)).await
            && is_only_event()
        {
            report(Kind::FaultSpreads, format!("while {file} of node {node} has bad sectors, {error}"));
        }
        // If nothing has read the sectors, the scrubber's first pass after a start does.
        disturbance.extend_to(node);
        self.stop(node).await;
        Some(())
    }

    /// The syncs still fail while the node stops, because a log that does not roll may have no earlier one.
    pub(super) async fn fail_syncs(
        &'static self,
        node: NodeId,
        disk: DiskId,
        suffix: &str,
        duration_ms: u64,
    ) -> Option<()> {
        self.health.borrow_mut().unwritten.insert(node);
        let before = change_disk(disk, |disk| {
            disk.failing_syncs = Some(suffix.to_owned());
            disk.failures
        });
        clock::sleep(duration_ms).await;
        let _hold = self.stop(node).await;
        change_disk(disk, |disk| {
            disk.failing_syncs = None;
            effect(disk.failures != before)
        })
    }
}

/// Breaks sectors of a random segment of the log at `path`, and returns the segment's path and their bytes.
fn make_unreadable(
    disk: &mut Disk,
    path: &str,
    sectors: usize,
    random: &mut Random,
) -> Option<(String, Range<usize>)> {
    let segment = |name: String| {
        let path = format!("{path}/{name}");
        let inode = disk.find(&path).ok()?;
        let length = disk.inode(inode).content.length();
        (name.ends_with(".log") && length > 0).then_some((path, inode, length))
    };
    let segments = Vec::from_iter(disk.list(path).into_iter().filter_map(segment));
    let (path, inode, length) = random.pick_any(&segments)?;
    let start = random.index(length.div_ceil(SECTOR_BYTES)) * SECTOR_BYTES;
    let bytes = start..length.min(start + sectors * SECTOR_BYTES);
    disk.make_unreadable(inode, bytes.clone());
    Some((path, bytes))
}
