//! The Raft state machine: applies committed entries to the image and to the log that brokers fetch.

use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use openraft::storage::RaftStateMachine;
use openraft::{
    LogId, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StorageError, StorageIOError, StoredMembership,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::applied::AppliedState;
use super::disk::{Disk, unblock};
use super::error::SlotError;
use super::format::encode;
use super::format::records::StoredSnapshot;
use super::inspect::Inspection;
use super::metadata_log::{MetadataLog, Snapshot};
use super::slots::Slots;
use super::voter_records::voters_records;
use super::{ApplyResult, Entry, Types, Voter};

/// The log position that the snapshot on disk covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DurableSnapshot {
    UpTo(Option<LogId<u64>>),
    /// A snapshot could not be stored.
    Failed,
}

/// The Raft state machine, which holds the metadata built from committed entries. It is cheap to clone, so a snapshot
/// can be built from a clone while further entries are applied.
#[derive(Clone)]
pub struct StateMachine {
    state: AppliedState,
    log: MetadataLog,
    /// The snapshot files. The lock is held during disk I/O, so async tasks must not take it.
    slots: Arc<Mutex<Slots>>,
    /// The capacity of `slots`, for async tasks.
    capacity_bytes: Arc<AtomicU64>,
    /// The newest snapshot on disk.
    newest: Arc<Mutex<Option<StoredSnapshot>>>,
    is_disk_slow: bool,
    durable: watch::Sender<DurableSnapshot>,
}

impl StateMachine {
    /// Opens or creates the snapshot files on `disk` with `capacity_bytes` each, and loads the newest
    /// snapshot.
    ///
    /// # Errors
    /// When the files are damaged, or cannot be read or written.
    pub fn open(disk: &dyn Disk, capacity_bytes: u64, log: MetadataLog) -> Result<Self, SlotError> {
        Self::restore(disk, capacity_bytes, log, &Inspection::read(disk, None)?.intact()?)
    }

    pub(super) fn restore(
        disk: &dyn Disk,
        capacity_bytes: u64,
        log: MetadataLog,
        found: &Inspection,
    ) -> Result<Self, SlotError> {
        let slots = Slots::open(disk, &found.snapshot_files, capacity_bytes)?;
        let stored = found.snapshot.clone();
        let last = stored.as_ref().and_then(|stored| stored.meta.last).map(Into::into);
        let mut machine = Self {
            state: AppliedState::default(),
            log,
            capacity_bytes: Arc::new(slots.room_bytes().into()),
            slots: Arc::new(Mutex::new(slots)),
            newest: Arc::new(Mutex::new(stored.clone())),
            is_disk_slow: disk.is_slow(),
            durable: watch::Sender::new(DurableSnapshot::UpTo(last)),
        };
        match stored {
            Some(stored) => machine.load(&stored),
            None => machine.log.reset(Snapshot::default(), Arc::default()),
        }
        Ok(machine)
    }

    pub(super) fn durable(&self) -> watch::Receiver<DurableSnapshot> {
        self.durable.subscribe()
    }

    fn newest(&self) -> Option<StoredSnapshot> {
        self.newest.lock().clone()
    }

    fn load(&mut self, stored: &StoredSnapshot) {
        self.state = AppliedState::load(stored);
        let snapshot = Snapshot { id: self.state.end, bytes: stored.bytes.clone() };
        self.log.reset(snapshot, Arc::clone(&self.state.image));
    }

    pub(super) fn capacity_bytes(&self) -> u64 {
        self.capacity_bytes.load(Ordering::Relaxed)
    }

    /// The size of the newest snapshot.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.newest.lock().as_ref().map_or(0, |stored| stored.bytes.len() as u64)
    }

    fn extend(&self, extend: impl FnOnce(&mut Slots) -> Result<(), SlotError>) -> Result<(), SlotError> {
        let mut slots = self.slots.lock();
        let extended = extend(&mut slots);
        self.capacity_bytes.store(slots.room_bytes(), Ordering::Relaxed);
        extended
    }

    pub(super) fn spare_bytes(&self) -> u64 {
        self.slots.lock().spare_bytes()
    }

    pub(super) fn extend_files(&self, capacity_bytes: u64) -> Result<(), SlotError> {
        self.extend(|slots| slots.reserve_ahead(capacity_bytes))
    }

    /// Preallocates space for the next snapshot, and returns its expected maximum size.
    ///
    /// The next snapshot cannot be larger than the last snapshot plus the log, so this reserves twice that sum, or
    /// just the sum if the disk is nearly full. If even that fails, it encodes a snapshot to find the actual size.
    /// That usually fits into the space already allocated, because many log records only replace older ones.
    pub(super) fn reserve(&self, logged_bytes: u64) -> Result<u64, SlotError> {
        let needed = self.stored_bytes() + logged_bytes;
        if self.extend_files(2 * needed).or_else(|_| self.extend_files(needed)).is_ok() {
            return Ok(needed);
        }
        let snapshot_bytes = self.snapshot_bytes();
        // Require an eighth of the space to stay free, because the metadata may grow before the snapshot is taken.
        self.extend(|slots| slots.reserve(snapshot_bytes + snapshot_bytes / 7)).map(|()| snapshot_bytes)
    }

    /// The size that a snapshot would have now. The image comes from the shared log, because `self` may be a stale
    /// clone.
    fn snapshot_bytes(&self) -> u64 {
        let committed = self.log.committed().borrow().clone();
        Snapshot::new(self.state.end, &committed.image, &voters_records(&self.state.membership), 0)
            .bytes
            .len() as u64
    }

    /// Stores a snapshot, unless a newer one came from the leader while this one was built.
    fn store(&self, stored: StoredSnapshot) -> Result<(), SlotError> {
        let bytes = encode(&stored);
        let mut slots = self.slots.lock();
        if self.newest().is_none_or(|newest| newest.meta.last <= stored.meta.last) {
            let written = slots.replace(&bytes);
            self.durable.send_replace(if written.is_ok() {
                DurableSnapshot::UpTo(stored.meta.last.map(Into::into))
            } else {
                DurableSnapshot::Failed
            });
            written?;
            *self.newest.lock() = Some(stored);
        }
        Ok(())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<u64>>, StoredMembership<u64, Voter>), StorageError<u64>> {
        Ok((self.state.last, self.state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<ApplyResult>, StorageError<u64>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let apply = |entry: Entry| {
            let (result, batch) = self.state.apply(entry);
            if let Some(batch) = batch {
                self.log.push(batch.header, batch.to_stamped_bytes(), Arc::clone(&self.state.image));
            }
            result
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError<u64>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, Voter>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError<u64>> {
        let stored: StoredSnapshot = postcard::from_bytes(snapshot.get_ref())
            .inspect_err(|_| self.durable.send_modify(|durable| *durable = DurableSnapshot::Failed))
            .map_err(|error| StorageIOError::read_snapshot(Some(meta.signature()), &error))?;
        let stored = StoredSnapshot { meta: meta.into(), ..stored };
        self.load(&stored);
        let machine = self.clone();
        let durable = unblock(self.is_disk_slow, move || machine.store(stored)).await;
        let durable =
            durable.map_err(|error| StorageIOError::write_snapshot(Some(meta.signature()), &error))?;
        Ok(durable.map_err(|error| StorageIOError::write_snapshot(Some(meta.signature()), &error))?)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<openraft::Snapshot<Types>>, StorageError<u64>> {
        Ok(self.newest().map(sendable))
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    async fn build_snapshot(&mut self) -> Result<openraft::Snapshot<Types>, StorageError<u64>> {
        let machine = self.clone();
        let built = unblock(self.is_disk_slow, move || machine.build()).await;
        let built = built.map_err(|error| StorageIOError::write_snapshot(None, &error))?;
        Ok(built.map_err(|error| StorageIOError::write_snapshot(None, &error))?)
    }
}

impl StateMachine {
    fn build(&self) -> Result<openraft::Snapshot<Types>, SlotError> {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis());
        let snapshot = Snapshot::new(
            self.state.end,
            &self.state.image,
            &voters_records(&self.state.membership),
            i64::try_from(now_ms).unwrap_or_default(),
        );
        let meta = SnapshotMeta {
            last_log_id: self.state.last,
            last_membership: self.state.membership.clone(),
            snapshot_id: self.state.last.map_or_else(String::new, |applied| applied.to_string()),
        };
        let end = self.state.end.end.0;
        let epoch = self.state.end.epoch.0;
        let stored = StoredSnapshot { meta: (&meta).into(), end, epoch, bytes: snapshot.bytes.clone() };
        self.store(stored.clone())?;
        self.log.set_snapshot(snapshot);
        Ok(sendable(stored))
    }
}

fn sendable(stored: StoredSnapshot) -> openraft::Snapshot<Types> {
    let bytes = encode(&stored);
    openraft::Snapshot { meta: stored.meta.into(), snapshot: Box::new(Cursor::new(bytes)) }
}
