//! Opens a log. After an unclean shutdown, unsynced batches are verified and a torn tail is truncated.

pub(super) mod evidence;
pub(super) mod gaps;
mod lost_writes;
pub(super) mod missing_files;
mod recovery;
pub(super) mod restore;
mod unsynced;
mod upgrade;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use wire::ids::{Offset, TopicId};

use super::epochs::Epochs;
use super::io;
use super::names::{DAMAGE, EPOCHS, HOLES, Kind, LACKING, TRUNCATED, with_unique_suffix};
use super::read::recent_appends::RecentAppends;
use super::read::tail_cache::TailCache;
use super::read::view::{Offsets, Shared, View};
use super::segment::listing::Listing;
use super::segment::{KeptOpen, Segment, indexer};
use super::state::damage::{Damage, DamageList};
use super::state::epoch_rebuild;
use super::state::producers::Producers;
use super::{Examined, Log, LogConfig, partition_metadata};
use crate::FileError;
use evidence::EndEvidence;
use recovery::{Found, Recovery};
use upgrade::upgrade;

/// A log's state at the last shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastStop {
    /// Whether the broker closed all logs before it ended (`.kafka_cleanshutdown`).
    pub clean: bool,
    /// The checkpointed offsets; zero if a checkpoint was lost, which only slows recovery.
    pub offsets: Offsets,
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// An I/O error, which may change the state of the log directory.
    #[error(transparent)]
    File(#[from] FileError),
    /// A file is corrupt and cannot be repaired safely without an operator.
    #[error("{} is damaged at byte {position}: {reason}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte position in the file.
        position: u64,
        /// A description of the corruption.
        reason: String,
    },
}

impl OpenError {
    pub(super) fn damaged(path: &Path, position: u64, reason: impl ToString) -> Self {
        Self::Damaged { path: path.to_owned(), position, reason: reason.to_string() }
    }
}

/// The reason why a log is being opened, which determines how much recovery may discard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A replica, which may hold the only copy of its records. Recovery discards no intact batch.
    Replica,
    /// A replica that this process already had open. No power loss can have happened in between, so recovery never
    /// attributes damage to one.
    Reopened,
    /// A copy of a log that still exists. Recovery truncates it at the first corruption after the recovery point,
    /// as Kafka does.
    Copy,
}

impl Log {
    /// Creates a log in `dir`, or opens the log that is already there. If the existing log has a different topic id,
    /// its directory is first renamed with a `-stray` suffix.
    ///
    /// # Errors
    /// When a file cannot be created. A retry reuses the files created so far.
    pub fn create(
        dir: &Path,
        topic_id: TopicId,
        start_offset: Offset,
        config: LogConfig,
        now_ms: i64,
    ) -> Result<Self, OpenError> {
        io::create_dir(dir)?;
        let known = partition_metadata::load(dir)?;
        match known {
            Some(known) if known == topic_id => {}
            Some(other) => {
                let name = dir.file_name().unwrap_or_default().to_string_lossy();
                let stray = dir.with_file_name(with_unique_suffix(&name, "stray"));
                io::rename(dir, &stray)?;
                tracing::warn!(path = %stray.display(), topic_id = %other, "kept another topic's log as a stray");
                io::create_dir(dir)?;
                partition_metadata::save(dir, topic_id)?;
                dir.parent().map_or(Ok(()), io::sync_dir)?;
            }
            None => partition_metadata::begin(dir, topic_id)?,
        }

        let offsets = Offsets { recovery_point: start_offset, start: start_offset, ..Offsets::default() };
        let last_stop = LastStop { clean: true, offsets };
        let opened = Self::open(dir, config, last_stop, now_ms)?;
        Ok(Self { is_new: known.is_none(), is_id_synced: false, ..opened })
    }

    /// Opens the log in `dir`. After an unclean shutdown, every batch from the recovery point onward is verified, and
    /// the log is truncated at the first corrupt or missing one. Corruption before the recovery point is recorded as
    /// [damage](super::Damage) instead.
    ///
    /// # Errors
    /// When the disk fails, or a file is damaged and cannot be repaired safely.
    pub fn open(dir: &Path, config: LogConfig, last_stop: LastStop, now_ms: i64) -> Result<Self, OpenError> {
        Self::open_for(Purpose::Copy, dir, config, last_stop, now_ms)
    }

    /// Like [`open`](Self::open), but keeps the intact batches that follow a corrupt range, and checks the
    /// checkpointed log start offset against the leader epoch checkpoint.
    pub(crate) fn open_replica(
        dir: &Path,
        config: LogConfig,
        last_stop: LastStop,
        now_ms: i64,
    ) -> Result<Self, OpenError> {
        Self::open_for(Purpose::Replica, dir, config, last_stop, now_ms)
    }

    fn open_for(
        purpose: Purpose,
        dir: &Path,
        config: LogConfig,
        last_stop: LastStop,
        now_ms: i64,
    ) -> Result<Self, OpenError> {
        let dir: Arc<Path> = dir.into();
        let topic_id = partition_metadata::load(&dir)?;
        let saved_epochs = Epochs::load(&dir)?;
        let listing = Listing::read_completed(&dir)?;
        let saved_damage = if listing.has(DAMAGE) { DamageList::load(&dir)? } else { DamageList::default() };
        if saved_epochs.is_none() {
            tracing::warn!(path = %dir.join(EPOCHS).display(), "the file is damaged and is rebuilt from the log");
        }

        let mut opening = Opening {
            epochs: saved_epochs.clone().unwrap_or_default(),
            damage: saved_damage.clone(),
            gaps_until: listing.read_offset(&dir, HOLES)?.unwrap_or_default(),
            listing,
            dir: &dir,
            config: &config,
            purpose,
            last_stop,
            remote_start: None,
            kept_open: Vec::new(),
        };
        opening.prepare()?;
        let has_foreign_gaps = opening.accept_foreign_gaps()?;

        let rolled = opening.listing.rolled();
        let start_offset = opening.remote_start.unwrap_or(opening.last_stop.offsets.start);
        let may_have_local_start = opening.listing.local_start().is_some();
        let is_truncation_noted = opening.listing.has(TRUNCATED);
        let is_lacking = opening.listing.has(LACKING);

        let (segments, mut found) = opening.recover(now_ms)?;
        let end_offset = found.end_offset.max(opening.damage.end_offset());
        let view = opening.into_view(segments, &mut found)?;
        let recovered = view.recovery_point..end_offset;
        let epochs_changed = Some(&view.epochs) != saved_epochs.as_ref();
        let has_forgotten_producers = view.lacks_start_snapshot;
        // Only a flush proves it, because an append may have postponed the sync.
        let is_id_synced = view.recovery_point > view.start_offset;

        let mut log = Self {
            dir,
            topic_id,
            config,
            shared: Arc::new(Shared::new(view)),
            tail: found.tail,
            producers: found.state.producers,
            unsynced_ms: now_ms,
            checkpointed: last_stop.offsets.recovery_point,
            snapshot: found.state.snapshot,
            epochs_changed,
            deleted: Vec::new(),
            is_new: false,
            is_id_synced,
            saved_damage,
            is_truncation_noted,
            may_have_local_start,
            has_forgotten_producers,
            rolled,
            recovered,
            examined: Examined::default(),
            has_deferred_indexes: io::account::is_saturated(),
            poisoned: None,
        };

        log.adopt_segments(has_foreign_gaps)?;
        log.skip_to_offset(end_offset, now_ms)?;
        // Save the local log start offset, because the value on disk may be stale after recovery. If a higher value
        // stayed there, records appended below it would be taken for remote-only records after the next restart.
        log.save_local_start()?;
        log.save_damage()?;
        log.reader().damage().iter().for_each(Damage::log);
        if is_lacking {
            io::remove(&log.dir.join(LACKING))?;
        }

        if end_offset < start_offset {
            tracing::warn!(
                folder = %log.dir.display(), %end_offset, %start_offset,
                "the log end offset is below the log start offset; truncating fully"
            );
            log.truncate_fully_and_start_at(start_offset, now_ms)?;
        }
        log.assert_invariants();
        Ok(log)
    }

    /// Reopens the log and runs crash recovery on it. Existing readers remain usable.
    ///
    /// # Errors
    /// As [`open`](Self::open), and when open files were deleted externally. The log is then unchanged.
    pub fn reopen(&mut self, now_ms: i64) -> Result<(), OpenError> {
        if let Some(path) = self.missing()?.records.first() {
            return Err(FileError::of("open", path)(std::io::ErrorKind::NotFound.into()).into());
        }
        self.recover_in_place(now_ms)
    }

    pub(super) fn recover_in_place(&mut self, now_ms: i64) -> Result<(), OpenError> {
        self.save_damage()?;
        self.save_local_start()?;
        self.load_again(now_ms)
    }

    /// Replaces the log's state with what its files say.
    pub(super) fn load_again(&mut self, now_ms: i64) -> Result<(), OpenError> {
        let last_stop = LastStop { clean: false, offsets: self.shared.read().offsets() };
        let opened = Self::open_for(Purpose::Reopened, &self.dir, self.config.clone(), last_stop, now_ms)?;
        let shared = self.shared.clone();
        let checkpointed = self.checkpointed;
        shared.replace(&opened.shared);
        // Later changes to the files invalidate only the byte ranges in the new segments.
        for replaced in opened.shared.read().segments() {
            replaced.withdraw(replaced.size_bytes());
        }
        *self = Self {
            shared,
            checkpointed,
            is_new: self.is_new,
            is_id_synced: self.is_id_synced,
            recovered: self.recovered.clone(),
            ..opened
        };
        Ok(())
    }
}

/// The working state used while a log is being opened.
struct Opening<'a> {
    dir: &'a Arc<Path>,
    config: &'a LogConfig,
    purpose: Purpose,
    last_stop: LastStop,
    listing: Listing,
    epochs: Epochs,
    damage: DamageList,
    gaps_until: Offset,
    /// The log start offset, if the oldest records are only in remote storage. `last_stop` then holds the local
    /// log start offset.
    remote_start: Option<Offset>,
    /// The files of the active segment, until the leader epochs are verified against it.
    kept_open: Vec<KeptOpen>,
}

impl Opening<'_> {
    /// Determines the log's segments and its start offset.
    fn prepare(&mut self) -> Result<(), OpenError> {
        if let Some(remote) =
            evidence::remote_range(self.dir, self.listing.local_start(), self.last_stop, &self.epochs)
        {
            (self.remote_start, self.last_stop.offsets.start) = (Some(remote.start), remote.end);
        }
        if self.purpose != Purpose::Copy || self.last_stop.clean {
            self.find_lost_segments()?;
        }
        self.listing.remove_leftovers(self.dir)?;
        let Some(&first) = self.listing.segments.first() else { return Ok(()) };
        self.last_stop.offsets.start = match self.purpose {
            Purpose::Replica | Purpose::Reopened if self.remote_start.is_none() => {
                evidence::confirmed_start(self.dir, self.last_stop, &self.epochs, first)
            }
            _ => self.last_stop.offsets.start.max(first),
        };
        // A log that starts without a leader epoch may hold pre-0.11 messages, so convert them to record batches.
        if self.epochs.epoch_at(first).is_none() {
            upgrade(self.dir, self.listing.segments.iter().copied(), self.config)?;
        }
        Ok(())
    }

    /// Extends `gaps_until` to cover harmless offset gaps that another program, such as Kafka, left between segments.
    /// Returns whether any were found.
    fn accept_foreign_gaps(&mut self) -> Result<bool, FileError> {
        let known = self.gaps_until.max(self.last_stop.offsets.first_dirty);
        let found = gaps::last_foreign(self.dir, &self.listing, self.last_stop, &self.damage, known)?;
        self.gaps_until = found.unwrap_or(self.gaps_until);
        Ok(found.is_some())
    }

    fn find_lost_segments(&mut self) -> Result<(), FileError> {
        let mut lost = self.listing.orphans(self.dir)?;
        let first = self.listing.segments.first().into_iter().chain(lost.first()).min().copied();
        if let Some(first) = first {
            let Self { dir, last_stop, ref epochs, ref damage, .. } = *self;
            let damaged = || evidence::lost_damaged_start(dir, last_stop, epochs, damage, first);
            lost.extend(evidence::lost_start(dir, &self.listing, last_stop, epochs, first).or_else(damaged));
        }
        let start = self.last_stop.offsets.start;
        lost.extend((self.remote_start.is_some() && first > Some(start)).then_some(start));
        for &base_offset in lost.iter().rev() {
            if let Some(offsets) = self.listing.lost_range(self.dir, base_offset)?
                && offsets.end > self.last_stop.offsets.start
            {
                self.damage.add(Damage::missing(self.dir, offsets));
                self.listing.add_placeholder(self.dir, base_offset)?;
            }
        }
        Ok(())
    }

    fn recover(&mut self, now_ms: i64) -> Result<(Vec<Arc<Segment>>, Found), OpenError> {
        let Self { dir, config, purpose, last_stop, ref listing, .. } = *self;
        let mut segments = open_segments(dir, listing, last_stop, config)?;
        let snapshots = &listing.snapshots;
        let evidence = EndEvidence::read(dir, last_stop, snapshots, self.damage.end_offset())?;
        self.last_stop.offsets.recovery_point = evidence.synced;
        if !last_stop.clean {
            unsynced::write_again(dir, &segments, snapshots, evidence.synced)?;
        }

        let gaps_until = self.gaps_until.max(last_stop.offsets.first_dirty);
        let damage = &mut self.damage;
        let mut recovery = Recovery {
            dir,
            config,
            snapshots,
            purpose,
            is_clean: last_stop.clean,
            evidence,
            high_watermark: last_stop.offsets.high_watermark,
            gaps_until,
            damage,
            now_ms,
        };

        let lacking = listing.read_offset(dir, LACKING)?;
        let mut resumed = None;
        if last_stop.clean
            && lacking.is_none()
            && let Some(active) = segments.last()
        {
            let files = active.keep_open();
            resumed = recovery.resume(&segments)?;
            // A full recovery writes to the files, so they must be closed before it.
            if resumed.is_some() {
                self.kept_open = files;
            }
        }
        let from = lacking.map_or(evidence.synced, |lacking| lacking.plus(-1).min(evidence.synced));
        let found = resumed.map_or_else(|| recovery.recover(&mut segments, from, &mut self.epochs), Ok)?;

        // Each clean shutdown writes a producer snapshot at the log end offset. Retention deletes only the snapshots
        // at segment base offsets, so remove the others here, except for the one that was just loaded.
        for &snapshot in snapshots.difference(&listing.segments) {
            if found.state.snapshot != Some(snapshot) {
                io::remove(&Kind::Snapshot.path(dir, snapshot))?;
            }
        }
        Ok((segments, found))
    }

    fn into_view(mut self, mut segments: Vec<Arc<Segment>>, found: &mut Found) -> Result<View, OpenError> {
        let Offsets { start, high_watermark, recovery_point, first_dirty } = self.last_stop.offsets;
        let end = found.end_offset.max(self.damage.end_offset());
        epoch_rebuild::verify(&mut self.epochs, &segments, start..found.end_offset)?;

        // Remove the leader epochs that start at or after the log end offset. If retention has emptied the log, keep
        // the epoch at its start offset, because the leader needs that epoch to detect whether this replica has
        // diverged.
        let log_start = self.remote_start.unwrap_or(start);
        self.epochs.truncate(end.max(log_start.plus(1)));
        self.epochs.advance_start(log_start);

        let active = segments.pop().ok_or_else(|| OpenError::damaged(self.dir, 0, "it has no segment"))?;
        active.transactions.track_from(end);
        Ok(View {
            tail_cache: TailCache::new(super::Budgets::of_log(self.dir).cached_bytes.clone()),
            fresh: RecentAppends::default(),
            older: segments,
            active,
            start_offset: start.min(end),
            remote_start: self.remote_start.filter(|start| *start < end),
            end_offset: found.end_offset,
            high_watermark: high_watermark.max(start).min(end),
            recovery_point: recovery_point.min(end),
            first_dirty: first_dirty.min(end),
            epochs: self.epochs,
            transactions: std::mem::take(&mut found.state.transactions),
            damage: self.damage,
            may_be_compacted: self.config.compact,
            producer_expiration_ms: self.config.producer_id_expiration_ms,
            gaps_until: self.gaps_until,
            generation: 0,
            is_truncating: false,
            lacks_start_snapshot: self.remote_start.is_some() && Producers::load(self.dir, start)?.is_none(),
        })
    }
}

fn open_segments(
    dir: &Arc<Path>,
    listing: &Listing,
    last_stop: LastStop,
    config: &LogConfig,
) -> Result<Vec<Arc<Segment>>, OpenError> {
    if listing.segments.is_empty() {
        return Ok(vec![Arc::new(Segment::create(dir, last_stop.offsets.start, config)?)]);
    }
    let mut segments = Vec::with_capacity(listing.segments.len());
    for &base_offset in &listing.segments {
        let has = |kind| listing.indexes.contains(&(base_offset, kind));
        let segment = Segment::open(dir, base_offset, has(Kind::TransactionIndex))?;
        if !has(Kind::OffsetIndex) || !has(Kind::TimeIndex) {
            indexer::rebuild_indexes(&segment, config)?;
        }
        segments.push(Arc::new(segment));
    }
    Ok(segments)
}
