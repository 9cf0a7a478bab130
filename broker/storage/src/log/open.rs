//! Opening a log: quick after a clean stop; after any other, what was not synced is checked, and a torn end cut off.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use wire::ids::{Offset, TopicId};

use super::compaction::{finish_interrupted, upgrade};
use super::epochs::Epochs;
use super::io;
use super::names::{CLEANED, DELETED, Kind, SWAP, with_unique_suffix};
use super::recent::Recent;
use super::recovery;
use super::segment::Segment;
use super::view::{Offsets, Shared, View};
use super::{Log, LogConfig, partition_metadata};
use crate::FileError;

/// What the directory's checkpoints say of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastStop {
    /// Whether the broker closed all logs before it ended (`.kafka_cleanshutdown`).
    pub clean: bool,
    /// What they say of its offsets; none when a checkpoint was lost, which only costs time.
    pub offsets: Offsets,
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk: the directory decides what follows.
    #[error(transparent)]
    File(#[from] FileError),
    /// A file is not what it should be, and no repair is safe: someone has to look at it.
    #[error("{} is damaged at byte {position}: {reason}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in it.
        position: u64,
        /// What is wrong.
        reason: String,
    },
}

impl OpenError {
    pub(super) fn damaged(path: &Path, position: u64, reason: impl ToString) -> Self {
        Self::Damaged { path: path.to_owned(), position, reason: reason.to_string() }
    }
}

/// The files of a log's folder that go by offsets.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The segments' base offsets.
    pub(super) segments: BTreeSet<Offset>,
    pub(super) snapshots: BTreeSet<Offset>,
    indexes: BTreeSet<(Offset, Kind)>,
    /// What an interrupted deletion, replacement or compaction left behind.
    left_over: Vec<String>,
}

impl Listing {
    pub(super) fn read(folder: &Path) -> Result<Self, FileError> {
        Ok(Self::of(io::list(folder)?))
    }

    fn of(names: Vec<String>) -> Self {
        let mut listing = Self::default();
        for name in names {
            match Kind::parse(&name) {
                Some((offset, Kind::Log)) => drop(listing.segments.insert(offset)),
                Some((offset, Kind::Snapshot)) => drop(listing.snapshots.insert(offset)),
                Some(index) => drop(listing.indexes.insert(index)),
                None if [DELETED, CLEANED, ".tmp"].iter().any(|end| name.ends_with(end)) => {
                    listing.left_over.push(name);
                }
                None => {}
            }
        }
        listing
    }
}

impl Log {
    /// Makes a log in a new folder, or opens the one that is there. A log of another topic is renamed `-stray`.
    ///
    /// # Errors
    /// When a file cannot be made; what was made stays and is used next time.
    pub fn create(
        folder: &Path,
        topic_id: TopicId,
        start_offset: Offset,
        config: LogConfig,
        now_ms: i64,
    ) -> Result<Self, OpenError> {
        io::create_folder(folder)?;
        let known = partition_metadata::load(folder)?;
        match known {
            Some(known) if known == topic_id => {}
            Some(other) => {
                let name = folder.file_name().unwrap_or_default().to_string_lossy();
                let stray = folder.with_file_name(with_unique_suffix(&name, "stray"));
                io::rename(folder, &stray)?;
                tracing::warn!(path = %stray.display(), topic_id = %other, "kept another topic's log as a stray");
                io::create_folder(folder)?;
                partition_metadata::save(folder, topic_id)?;
                folder.parent().map_or(Ok(()), io::sync_folder)?;
            }
            None => partition_metadata::begin(folder, topic_id)?,
        }
        let offsets = Offsets { recovery_point: start_offset, start: start_offset, ..Offsets::default() };
        let last_stop = LastStop { clean: true, offsets };
        let opened = Self::open(folder, config, last_stop, now_ms)?;
        Ok(Self { is_new: known.is_none(), ..opened })
    }

    /// Opens the log in `folder`. After an unclean stop every batch from the recovery point on is checked.
    ///
    /// # Errors
    /// When the disk fails, or a file is damaged in a way that no repair is safe for.
    pub fn open(
        folder: &Path,
        config: LogConfig,
        last_stop: LastStop,
        now_ms: i64,
    ) -> Result<Self, OpenError> {
        let folder: Arc<Path> = folder.into();
        let listing = tidy(&folder)?;
        let topic_id = partition_metadata::load(&folder)?;
        let saved_epochs = Epochs::load(&folder)?;
        let mut epochs = saved_epochs.clone();
        // Messages from before Kafka 0.11 have no epoch.
        if let Some(first) = listing.segments.first()
            && epochs.epoch_at(*first).is_none()
        {
            upgrade(&folder, listing.segments.iter().copied(), &config)?;
        }
        let mut segments = open_segments(&folder, &listing, last_stop, &config)?;
        let found = recovery::examine(
            &folder,
            &mut segments,
            &listing.snapshots,
            &mut epochs,
            last_stop,
            &config,
            now_ms,
        )?;
        // Each clean stop leaves one. Only those at a segment's start go with their segment.
        for &snapshot in listing.snapshots.difference(&listing.segments) {
            if found.state.snapshot != Some(snapshot) {
                io::remove(&Kind::Snapshot.path(&folder, snapshot))?;
            }
        }
        let Some(active) = segments.pop() else {
            return Err(OpenError::damaged(&folder, 0, "it has no segment"));
        };
        let first_offset = segments.first().unwrap_or(&active).base_offset;
        let start_offset = last_stop.offsets.start.max(first_offset);
        let end_offset = found.end_offset;
        // A log that retention has emptied keeps the epoch of its last record: a leader tells by it whether it has diverged.
        epochs.truncate(end_offset.max(start_offset.plus(1)));
        epochs.advance_start(start_offset);
        let epochs_changed = epochs != saved_epochs;
        let view = View {
            recent: Recent::default(),
            older: segments,
            active,
            start_offset: start_offset.min(end_offset),
            end_offset,
            high_watermark: last_stop.offsets.high_watermark.max(start_offset).min(end_offset),
            recovery_point: last_stop.offsets.recovery_point.min(end_offset),
            first_dirty: last_stop.offsets.first_dirty.min(end_offset),
            epochs,
            transactions: found.state.transactions,
        };
        let mut log = Self {
            folder,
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
            poisoned: None,
        };
        if end_offset < start_offset {
            tracing::warn!(
                folder = %log.folder.display(), %end_offset, %start_offset,
                "the log ends before its start: it goes on, empty, at the start"
            );
            log.restart_at(start_offset, now_ms)?;
        }
        Ok(log)
    }

    /// Opens the log again in place, as after a crash; its readers go on.
    ///
    /// # Errors
    /// As [`open`](Self::open), and when someone has deleted files, which are still open here; the log is as it was.
    pub fn reopen(&mut self, now_ms: i64) -> Result<(), OpenError> {
        if let Some(path) = self.missing()?.records.first() {
            return Err(FileError::of("open", path)(std::io::ErrorKind::NotFound.into()).into());
        }
        self.open_anew(now_ms)
    }

    pub(super) fn open_anew(&mut self, now_ms: i64) -> Result<(), OpenError> {
        let last_stop = LastStop { clean: false, offsets: self.shared.read().offsets() };
        let opened = Self::open(&self.folder, self.config.clone(), last_stop, now_ms)?;
        let (shared, checkpointed) = (self.shared.clone(), self.checkpointed);
        shared.replace(&opened.shared);
        *self = Self { shared, checkpointed, is_new: self.is_new, ..opened };
        Ok(())
    }
}

/// Removes what belongs to nothing, and lists the rest.
fn tidy(folder: &Path) -> Result<Listing, FileError> {
    let mut names = io::list(folder)?;
    if names.iter().any(|name| name.ends_with(SWAP)) {
        finish_interrupted(folder, &names)?;
        names = io::list(folder)?;
    }
    let listing = Listing::of(names);
    for name in &listing.left_over {
        io::remove(&folder.join(name))?;
    }
    for (offset, kind) in &listing.indexes {
        if !listing.segments.contains(offset) {
            io::remove(&kind.path(folder, *offset))?;
        }
    }
    Ok(listing)
}

fn open_segments(
    folder: &Arc<Path>,
    listing: &Listing,
    last_stop: LastStop,
    config: &LogConfig,
) -> Result<Vec<Arc<Segment>>, OpenError> {
    if listing.segments.is_empty() {
        return Ok(vec![Arc::new(Segment::create(folder, last_stop.offsets.start, config)?)]);
    }
    let mut segments = Vec::with_capacity(listing.segments.len());
    for &base_offset in &listing.segments {
        let has = |kind| listing.indexes.contains(&(base_offset, kind));
        let segment = Segment::open(folder, base_offset, has(Kind::TransactionIndex))?;
        if !has(Kind::OffsetIndex) || !has(Kind::TimeIndex) {
            recovery::rebuild_indexes(&segment, config)?;
        }
        segments.push(Arc::new(segment));
    }
    Ok(segments)
}
