//! Detects unsynced records that a power loss destroyed. If this is the partition's only replica, the log is
//! truncated at the first destroyed range.

use std::collections::HashMap;
use std::io::IoSlice;
use std::ops::{ControlFlow, Range};
use std::path::PathBuf;

use wire::ids::{LeaderEpoch, Offset, ProducerId};

use crate::FileError;
use crate::log::Log;
use crate::log::io::{self, DiskFile};
use crate::log::names::Kind;
use crate::log::open::restore::free_name;
use crate::log::read::aborted;
use crate::log::read::outcome::{self, Interrupted, Outcome};
use crate::log::segment::records::marker;
use crate::log::state::damage::Damage;
use crate::log::state::origin::Origin;
use crate::log::write::append::AppendError;

const COPY_BYTES: usize = 1 << 20;

/// The part of a log that was cut off after a power loss.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Truncated {
    /// The offsets that were removed. New records will reuse them.
    pub offsets: Range<Offset>,
    /// The file in which the removed bytes were saved, if the disk had room for it.
    pub kept_in: Option<PathBuf>,
    /// The transaction markers that were appended after the truncation, as pairs of producer id and whether the
    /// marker is a commit.
    pub markers: Vec<(ProducerId, bool)>,
}

impl Damage {
    /// Whether a power loss explains this damage in a log that ends at `end_offset`. The records must have been
    /// unsynced when the broker stopped. Fewer than `flush_messages` records may follow them, or else
    /// `flush.messages` would have forced a sync.
    pub(crate) fn is_power_loss(&self, end_offset: Offset, flush_messages: i64) -> bool {
        self.was_unsynced() && end_offset.0 - self.offsets.end.0 < flush_messages
    }
}

impl Log {
    /// The start of the first range that the last power loss destroyed. `None` if records were appended since
    /// recovery.
    pub(crate) fn first_unsynced_hole(&self) -> Option<Offset> {
        let view = self.shared.read();
        let is_recent = |damage: &&Damage| {
            damage.offsets.start >= self.recovered.start
                && damage.is_power_loss(view.end_offset, self.config.flush_messages)
        };
        let first = view.current_damage().0.iter().find(is_recent)?.offsets.start;
        (view.end_offset == self.recovered.end).then_some(first)
    }

    /// Truncates the log at the first range that a power loss destroyed. The removed bytes are saved to another
    /// file if they fit into `room_bytes`. Transactions whose markers are removed get new ones, in `epoch`.
    pub(crate) fn truncate_unsynced(
        &mut self,
        epoch: LeaderEpoch,
        room_bytes: u64,
        now_ms: i64,
    ) -> Result<Option<Truncated>, FileError> {
        self.check_writable()?;
        let Some(offset) = self.first_unsynced_hole() else { return Ok(None) };
        let old_end = self.shared.read().end_offset;
        let ended = self.ended_from(offset)?;
        let kept_in = match self.copy_aside(offset, room_bytes) {
            Err(error) if io::is_full(&error) => None,
            copied => copied?,
        };
        let start = self.shared.read().start_offset;
        let mut end = self.truncate_to(offset, now_ms)?;
        if end < start {
            // The truncation left the log end offset below the previous log start offset, where new records would be
            // unreadable. Empty the log and restart it at the log start offset.
            self.truncate_fully_and_start_at(start, now_ms)?;
            end = start;
        }

        let mut markers = Vec::new();
        let epoch = self.reader().latest_epoch().map_or(epoch, |latest| latest.max(epoch));
        for (transaction, commits) in ended {
            match self.append_leader(transaction.marker(commits), epoch, Origin::Coordinator, now_ms) {
                Ok(_) => markers.push((transaction.id, commits)),
                Err(AppendError::File(error)) if !io::is_full(&error) => return Err(error),
                Err(error) => {
                    tracing::warn!(producer_id = %transaction.id, %error, "a transaction stays open")
                }
            }
        }
        tracing::warn!(
            directory = %self.dir.display(), first_offset = %end, last_offset = %old_end.plus(-1), ?kept_in,
            "truncated the log at a hole that a power loss left in its unsynced records"
        );
        Ok(Some(Truncated { offsets: end..old_end, kept_in, markers }))
    }

    /// Returns the transactions whose markers a truncation at the damaged `offset` may remove. Each is paired with
    /// true if it is known to have committed.
    fn ended_from(&self, offset: Offset) -> Result<Vec<(Interrupted, bool)>, FileError> {
        let view = self.shared.read().view_at(offset);
        let Some(hole) = self.shared.read().damage.find(&(offset..offset.plus(1))).cloned() else {
            return Ok(Vec::new());
        };
        let producers = aborted::state_at(&self.shared, offset)?.producers;
        let aborts = aborted::recorded(&self.shared, &view)?;
        let open = outcome::interrupted(&self.shared, &view, &hole.offsets, &producers, &aborts)?;

        // Find each producer's first marker after the damaged range. Count it as a commit only if no further damaged
        // range precedes it, because that range could hide an abort.
        let mut next = HashMap::new();
        let mut is_contiguous = hole.offsets.end < view.bounds.offsets.end;
        for view in self.shared.views_from(offset).take_while(|_| !open.is_empty()) {
            view.visit(&self.shared, offset, |verified| {
                match verified {
                    Ok((_, batch)) => {
                        if let Ok(Some(marker)) = marker(&batch) {
                            next.entry(batch.header.producer_id).or_insert(marker.committed && is_contiguous);
                        }
                    }
                    Err(damage) => is_contiguous &= damage.offsets == hole.offsets,
                }
                Ok::<_, FileError>(ControlFlow::<()>::Continue(()))
            })?;
        }

        let ended = open.into_iter().filter_map(|transaction| {
            let commits = match transaction.outcome {
                Outcome::Committed => true,
                // Abort the transaction. Left open, it would take the outcome of its producer's next transaction.
                Outcome::Aborted(_) | Outcome::AbortedLater | Outcome::Unknown => false,
                Outcome::Continues => *next.get(&transaction.id)?,
            };
            Some((transaction, commits))
        });
        Ok(ended.collect())
    }

    fn copy_aside(&self, offset: Offset, room_bytes: u64) -> Result<Option<PathBuf>, FileError> {
        let segments = self.shared.read().segments_from(offset);
        let Some(first) = segments.first() else { return Ok(None) };
        let mut from = first.intact_end_before(offset)?.0;
        let size_bytes = segments.iter().map(|segment| segment.size_bytes()).sum::<u64>() - from;
        if size_bytes == 0 || size_bytes > room_bytes {
            return Ok(None);
        }

        let path = free_name(&Kind::Log.path(&self.dir, offset))?;
        let mut copy = || {
            let aside = DiskFile::create(path.clone())?;
            let mut written = 0;
            for segment in &segments {
                for position in (std::mem::take(&mut from)..segment.size_bytes()).step_by(COPY_BYTES) {
                    let bytes = position..segment.size_bytes().min(position + COPY_BYTES as u64);
                    let (piece, _) = segment.log.with(|file| file.read_or_zeros(bytes))?;
                    aside.write_at(&mut [IoSlice::new(&piece)], written)?;
                    written += piece.len() as u64;
                }
            }
            aside.sync()?;
            io::sync_dir(&self.dir)
        };
        copy().inspect_err(|_| drop(io::remove(&path)))?;
        Ok(Some(path))
    }
}
