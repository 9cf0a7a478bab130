//! Uses checkpoints and producer snapshots to infer which offsets a log held before a restart, so that recovery can
//! tell lost records from an unfinished last write. Checkpoints have no checksum, so records never count as lost or
//! deleted on the evidence of one checkpoint alone.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use wire::batch::{BatchHeader, HEADER_BYTES, LENGTH_PREFIX_BYTES};
use wire::ids::Offset;

use super::LastStop;
use crate::FileError;
use crate::log::epochs::Epochs;
use crate::log::io::{self, DiskFile, read_offset};
use crate::log::names::{DELETED, Kind, TRUNCATED};
use crate::log::segment::batches::{Hole, MAGIC, MAGIC_AT};
use crate::log::segment::listing::Listing;
use crate::log::segment::read_buffer::ReadBuffer;
use crate::log::state::damage::DamageList;

/// The number of trailing zero bytes that marks a batch as torn. A power loss leaves unwritten blocks as zeros,
/// whereas records rarely end with this many.
const ZEROS_MIN: usize = 16;

/// What the checkpoints and producer snapshots indicate about a log's end offset before the restart.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndEvidence {
    /// Records before this offset were synced, so a crash cannot have torn them.
    pub(crate) synced: Offset,
    /// The higher of the latest producer snapshot's offset and the checkpointed high watermark. It is used to confirm
    /// `synced`, which comes from a single checkpoint that could be corrupt.
    witnessed: Offset,
    /// The end offset of the damaged ranges that were already known.
    pub(crate) damaged: Offset,
}

impl EndEvidence {
    pub(crate) fn read(
        dir: &Path,
        last_stop: LastStop,
        snapshots: &BTreeSet<Offset>,
        damaged: Offset,
    ) -> Result<Self, FileError> {
        let snapshot = snapshots.last().copied().unwrap_or_default();
        let truncated = if last_stop.clean { None } else { read_offset(dir, TRUNCATED)? };
        let synced = last_stop.offsets.recovery_point.min(truncated.unwrap_or(Offset(i64::MAX)));
        Ok(Self { synced, witnessed: snapshot.max(last_stop.offsets.high_watermark), damaged })
    }

    /// Returns the end offset that the log had before the restart if records after `end`, the end of its intact
    /// batches, were lost. The recovery point counts as evidence only if another file or unreadable bytes after `end`
    /// (`has_garbage`) also show that the log was longer.
    pub(crate) fn lost_end(&self, end: Offset, has_garbage: bool) -> Option<Offset> {
        let synced = if has_garbage || self.witnessed > end { self.synced } else { end };
        Some(synced.max(self.damaged)).filter(|lost| *lost > end)
    }

    /// Returns the end offset of the records lost in `hole`, an unreadable range at the end of a log. Returns `None`
    /// if the range is only an unfinished write.
    pub(crate) fn damaged_end(&self, file: &DiskFile, hole: &Hole) -> Result<Option<Offset>, FileError> {
        let lost_end = self.lost_end(hole.offsets.start, !hole.bytes.is_empty());
        Ok(lost_end.max(complete_batch_end(file, hole, lost_end.is_some())?))
    }
}

/// If the unreadable range `hole` is exactly one batch that was fully written and later corrupted, returns the offset
/// after that batch. Returns `None` if it may be an unfinished write. `has_witness` means that another file records
/// the log's end offset; in that case the header's last offset is used only if the CRC or the record count confirms
/// it.
pub(crate) fn complete_batch_end(
    file: &DiskFile,
    hole: &Hole,
    has_witness: bool,
) -> Result<Option<Offset>, FileError> {
    let mut window = ReadBuffer::new(file, hole.bytes.end);
    let stored = window.get(hole.bytes.start, HEADER_BYTES)?;
    let Some(mut bytes) = stored.first_chunk::<HEADER_BYTES>().copied() else { return Ok(None) };

    let length = (hole.bytes.end - hole.bytes.start) as usize - LENGTH_PREFIX_BYTES;
    bytes[8..LENGTH_PREFIX_BYTES].copy_from_slice(&(length as i32).to_be_bytes());
    bytes[MAGIC_AT] = MAGIC;
    let Ok(header) = BatchHeader::parse(&bytes) else { return Ok(None) };
    let end = |header: BatchHeader| {
        (header.last_offset_delta >= 0)
            .then(|| hole.offsets.start.plus(i64::from(header.last_offset_delta) + 1))
    };

    // A full truncation reuses the active segment's file by renaming it to the new base offset and emptying it. If
    // the first batch is below the segment's base offset, a crash interrupted that. The batch was meant to be
    // deleted, so it is not damage.
    if hole.bytes.start == 0 && (Offset(0)..hole.offsets.start).contains(&header.base_offset) {
        return Ok(None);
    }
    for guess in [header, BatchHeader { last_offset_delta: header.record_count.saturating_sub(1), ..header }]
    {
        if window.crc(&guess, hole.bytes.clone())? == header.crc {
            return Ok(end(guess));
        }
    }

    let is_complete = *stored == bytes
        && header.base_offset == hole.offsets.start
        && window.get(hole.bytes.end - ZEROS_MIN as u64, ZEROS_MIN)?.iter().any(|byte| *byte != 0);
    let is_confirmed = header.record_count.checked_sub(1) == Some(header.last_offset_delta);
    Ok(end(header).filter(|_| is_complete && (is_confirmed || !has_witness)))
}

/// Returns the checkpointed log start offset, capped at the start offset of the first leader epoch. Deleting records
/// advances both offsets, so a checkpoint that is higher may be corrupt, and trusting it would delete live records.
pub(crate) fn confirmed_start(dir: &Path, last_stop: LastStop, epochs: &Epochs, first: Offset) -> Offset {
    let claimed = last_stop.offsets.start;
    let committed = Some(claimed).filter(|claimed| *claimed <= last_stop.offsets.high_watermark);
    let confirmed = epochs.starts().next().or(committed).unwrap_or(first).min(claimed).max(first);
    if confirmed < claimed {
        tracing::warn!(
            directory = %dir.display(), %claimed, %confirmed,
            "log-start-offset-checkpoint is not confirmed by leader-epoch-checkpoint: keeping the records"
        );
    }
    confirmed
}

/// Detects that a log's oldest segments are missing. Returns the log start offset if it is below `first`, the base
/// offset of the first segment, and both the log start offset checkpoint and the leader epoch checkpoint record it.
pub(crate) fn lost_start(
    dir: &Path,
    listing: &Listing,
    last_stop: LastStop,
    epochs: &Epochs,
    first: Offset,
) -> Option<Offset> {
    let start = last_stop.offsets.start;
    let is_recorded = last_stop.offsets.recovery_point >= first && epochs.starts().next() == Some(start);
    if !is_recorded || start >= first {
        return None;
    }
    // The releases that write `plimsoll.rolled.N` save the start offset before they delete, so their `.deleted` files
    // explain nothing. They may be offloaded segments.
    (listing.rolled().is_some() || !was_deleting(dir, last_stop, first)).then_some(start)
}

/// Detects that a log's oldest segment is missing after it was damaged. Returns the first damaged offset below `first`.
/// [`lost_start`] misses this if the damage has cost the leader epochs too.
pub(crate) fn lost_damaged_start(
    dir: &Path,
    last_stop: LastStop,
    epochs: &Epochs,
    damage: &DamageList,
    first: Offset,
) -> Option<Offset> {
    let offsets = damage.within(last_stop.offsets.start..first).0.into_iter().next()?.offsets;
    let is_trimmed = epochs.starts().next() > Some(damage.end_of_run(offsets.end));
    (!offsets.is_empty() && !is_trimmed && !was_deleting(dir, last_stop, first)).then_some(offsets.start)
}

/// Whether a crash has interrupted the deletion of segments before `first`. Kafka and Plimsoll 0.1.0 delete segments
/// before updating the checkpoints, so a `.deleted` file indicates that rather than a loss.
fn was_deleting(dir: &Path, last_stop: LastStop, first: Offset) -> bool {
    let is_deleted = |name: &String| {
        name.strip_suffix(DELETED).and_then(Kind::parse).is_some_and(|(base, _)| base < first)
    };
    !last_stop.clean && io::list(dir).is_ok_and(|names| names.iter().any(is_deleted))
}

/// The offsets that are only in remote storage. `local_start` comes from the `plimsoll.local-start.N` file name.
pub(crate) fn remote_range(
    dir: &Path,
    local_start: Option<Offset>,
    last_stop: LastStop,
    epochs: &Epochs,
) -> Option<Range<Offset>> {
    let local_start = local_start?;
    Some(confirmed_start(dir, last_stop, epochs, Offset(0))..local_start).filter(|it| !it.is_empty())
}
