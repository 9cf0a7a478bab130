//! openraft's log, kept in memory and written by a thread of its own.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{
    EntryPayload, ErrorSubject, ErrorVerb, LogId, LogState, OptionalSend, RaftLogId, RaftLogReader,
    StorageError, StorageIOError,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot, watch};

use super::disk::Disk;
use super::error::SlotError;
use super::inspect::Inspection;
use super::journal::Journal;
use super::state_machine::DurableSnapshot;
use super::{Entry, Types, Vote};

/// The capacity of the writer's queue. openraft has only a few writes in flight.
const JOBS_MAX: usize = 1024;
/// The number of purged entries to keep for replication requests in progress.
const RECENTLY_PURGED_MAX: usize = 1024;
/// Entries stop being added to an append request once it reaches this size, so that the request does not time out on
/// a slow link.
const REQUEST_BYTES: usize = 256 << 10;

type Done = oneshot::Sender<io::Result<()>>;

enum Job {
    Append(Vec<Entry>, LogFlushed<Types>),
    Rewrite(Option<LogId<u64>>, Vec<Entry>, Done),
    Vote(Vote, Done),
    Reserve(u64, oneshot::Sender<()>),
    Probe(oneshot::Sender<()>),
}

#[derive(Debug, Default)]
struct Log {
    vote: Option<Vote>,
    purged: Option<LogId<u64>>,
    entries: BTreeMap<u64, Entry>,
    /// The most recently purged entries. A delayed replication task may still read them, and would hang if they
    /// were missing.
    recently_purged: BTreeMap<u64, Entry>,
}

/// The Raft log storage used by openraft. All entries are also kept in memory, which is affordable because snapshots
/// keep the log short.
#[derive(Clone)]
pub struct LogStore {
    log: Arc<Mutex<Log>>,
    writer: Writer,
    snapshot: Option<watch::Receiver<DurableSnapshot>>,
    size: Arc<Size>,
}

/// The used bytes and the size of the log's files.
#[derive(Debug, Default)]
struct Size {
    used_bytes: AtomicU64,
    capacity_bytes: AtomicU64,
}

impl Size {
    fn measure(&self, journal: &Journal) {
        self.used_bytes.store(journal.used_bytes(), Ordering::Relaxed);
        self.capacity_bytes.store(journal.capacity_bytes(), Ordering::Relaxed);
    }
}

/// The thread that writes to the disk.
#[derive(Clone)]
enum Writer {
    Thread(mpsc::Sender<Job>),
    /// Writes on the caller's thread, for a disk that never blocks.
    Caller(Arc<Mutex<Worker>>),
}

impl LogStore {
    /// Opens or creates the log on `disk`, in files with room for `capacity_bytes`. The writer thread exits when the
    /// last clone of the store is dropped.
    ///
    /// # Errors
    /// When the files are damaged, or cannot be read or written.
    pub fn open(disk: &dyn Disk, capacity_bytes: u64) -> Result<Self, SlotError> {
        Self::load(disk, capacity_bytes, &Inspection::read(disk, None)?.intact()?)
    }

    pub(super) fn load(disk: &dyn Disk, capacity_bytes: u64, found: &Inspection) -> Result<Self, SlotError> {
        let journal = Journal::open(disk, capacity_bytes, found)?;
        let log = Log {
            vote: found.vote.map(|stored| stored.vote.into()),
            purged: found.purged.map(Into::into),
            entries: found.entries.iter().map(|entry| (entry.id.index, entry.clone().into())).collect(),
            recently_purged: BTreeMap::new(),
        };
        let size = Arc::<Size>::default();
        size.measure(&journal);
        let mut worker = Worker { journal, flushed: Vec::new(), failure: None, size: Arc::clone(&size) };
        let writer = if disk.is_slow() {
            let (jobs, queue) = mpsc::channel(JOBS_MAX);
            std::thread::spawn(move || worker.run(queue));
            Writer::Thread(jobs)
        } else {
            Writer::Caller(Arc::new(Mutex::new(worker)))
        };
        Ok(Self { log: Arc::new(Mutex::new(log)), writer, snapshot: None, size })
    }

    /// Makes purges wait until a durable snapshot covers the entries. openraft purges while the leader's
    /// snapshot is still being written, so a crash could otherwise lose both. Returns `None` if there is
    /// already a gap between the snapshot and the log.
    pub(super) fn purging_after(self, snapshot: watch::Receiver<DurableSnapshot>) -> Option<Self> {
        let has_no_gap =
            matches!(*snapshot.borrow(), DurableSnapshot::UpTo(last) if last >= self.log().purged);
        has_no_gap.then_some(Self { snapshot: Some(snapshot), ..self })
    }

    /// Waits until a durable snapshot covers the entries up to `upto`.
    async fn wait_for_snapshot(&mut self, upto: LogId<u64>) -> io::Result<()> {
        let Some(snapshot) = &mut self.snapshot else { return Ok(()) };
        match snapshot
            .wait_for(|durable| !matches!(durable, DurableSnapshot::UpTo(last) if *last < Some(upto)))
            .await
            .as_deref()
        {
            Ok(DurableSnapshot::UpTo(_)) => Ok(()),
            _ => Err(io::Error::other("the snapshot that was to take the log's place could not be written")),
        }
    }

    /// The id of the last log entry, even if that entry has been purged.
    pub(super) fn last(&self) -> Option<LogId<u64>> {
        let log = self.log();
        log.entries.last_key_value().map(|(_, entry)| *entry.get_log_id()).or(log.purged)
    }

    /// The bytes that the log uses in its files.
    pub(super) fn used_bytes(&self) -> u64 {
        self.size.used_bytes.load(Ordering::Relaxed)
    }

    /// Whether the log is long enough for a snapshot to be due.
    pub(super) fn is_long(&self) -> bool {
        self.used_bytes() > self.capacity_bytes() / 4
    }

    /// The bytes that the log can use without extending its files.
    pub(super) fn capacity_bytes(&self) -> u64 {
        self.size.capacity_bytes.load(Ordering::Relaxed)
    }

    /// Queues the preallocation of space for this many bytes of entries, in case the disk fills later. The result
    /// completes when that has been tried.
    pub(super) async fn reserve(&self, capacity_bytes: u64) -> oneshot::Receiver<()> {
        let (done, tried) = oneshot::channel();
        // Ignore the error: it only means that the log writer has shut down.
        let _ = self.write(Job::Reserve(capacity_bytes, done)).await;
        tried
    }

    /// Makes a write that changes nothing, so that an idle member notices a stalled disk.
    pub(super) async fn probe(&self) {
        let (done, tried) = oneshot::channel();
        // Ignore the errors: they only mean that the log writer has shut down.
        let _ = self.write(Job::Probe(done)).await;
        let _ = tried.await;
    }

    async fn write(&self, job: Job) -> Result<(), io::Error> {
        match &self.writer {
            Writer::Thread(jobs) => jobs.send(job).await.map_err(|_| ended()),
            Writer::Caller(worker) => {
                worker.lock().run_jobs(job, || None);
                Ok(())
            }
        }
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock()
    }

    async fn done(&self, verb: ErrorVerb, job: impl FnOnce(Done) -> Job) -> Result<(), StorageError<u64>> {
        let (done, result) = oneshot::channel();
        let result = match self.write(job(done)).await {
            Ok(()) => result.await.unwrap_or_else(|_| Err(ended())),
            Err(error) => Err(error),
        };
        result.map_err(|error| failed(verb, &error))
    }
}

fn ended() -> io::Error {
    io::Error::other("the thread that writes the quorum's log has ended")
}

fn failed(verb: ErrorVerb, error: &io::Error) -> StorageError<u64> {
    StorageIOError::new(ErrorSubject::Logs, verb, error).into()
}

/// Performs queued log and vote writes in order.
struct Worker {
    journal: Journal,
    /// Appends that wait for a sync.
    flushed: Vec<LogFlushed<Types>>,
    /// The first write error. Once it is set, all writes fail, because the on-disk state is unknown until the
    /// journal is reopened.
    failure: Option<String>,
    size: Arc<Size>,
}

impl Worker {
    fn run(&mut self, mut queue: mpsc::Receiver<Job>) {
        while let Some(job) = queue.blocking_recv() {
            self.run_jobs(job, || queue.try_recv().ok());
        }
    }

    /// Runs queued jobs. Consecutive appends share one sync.
    fn run_jobs(&mut self, first: Job, mut more: impl FnMut() -> Option<Job>) {
        let mut next = Some(first);
        while let Some(job) = next {
            next = match job {
                Job::Append(entries, callback) => {
                    // Ignore the result: the following sync reports any error to the callback.
                    let _ = self.attempt(|journal| journal.append(&entries));
                    self.flushed.push(callback);
                    more()
                }
                Job::Probe(done) => {
                    // The sync of a waiting append serves as well.
                    if self.failure.is_none()
                        && self.flushed.is_empty()
                        && let Err(error) = self.journal.probe()
                    {
                        tracing::debug!(%error, "the probe of the metadata disk failed");
                    }
                    let _ = done.send(());
                    more()
                }
                Job::Rewrite(purged, entries, done) => self.finish(done, |journal| {
                    journal.rewrite(purged.map(Into::into), entries.iter().map(Into::into))
                }),
                Job::Vote(vote, done) => self.finish(done, |journal| journal.vote(&vote)),
                Job::Reserve(capacity_bytes, done) => {
                    if let Err(error) = self.journal.reserve(capacity_bytes) {
                        error.log_failed_extension();
                    }
                    self.size.measure(&self.journal);
                    // Ignore a send error: the caller need not wait.
                    let _ = done.send(());
                    more()
                }
            };
        }

        self.flush();
        self.size.measure(&self.journal);
    }

    fn attempt(&mut self, action: impl FnOnce(&mut Journal) -> Result<(), SlotError>) -> io::Result<()> {
        if let Some(failure) = &self.failure {
            return Err(io::Error::other(failure.clone()));
        }
        action(&mut self.journal).map_err(|error| {
            self.failure = Some(error.to_string());
            error.into()
        })
    }

    fn finish(
        &mut self,
        done: Done,
        action: impl FnOnce(&mut Journal) -> Result<(), SlotError>,
    ) -> Option<Job> {
        self.flush();
        // Ignore a send error: the caller may have shut down.
        let _ = done.send(self.attempt(action));
        None
    }

    fn flush(&mut self) {
        if self.flushed.is_empty() {
            return;
        }
        let result = self.attempt(|journal| journal.sync());
        for callback in self.flushed.drain(..) {
            let result = result.as_ref().copied().map_err(|error| io::Error::other(error.to_string()));
            callback.log_io_completed(result);
        }
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError<u64>> {
        Ok(self.log().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError<u64>> {
        let log = self.log();
        let entries = log.recently_purged.range(start..end).chain(log.entries.range(start..end));
        let mut bytes = 0;
        let fitting = entries.map(|(_, entry)| entry).take_while(|entry| {
            let has_room = bytes < REQUEST_BYTES;
            if let EntryPayload::Normal(proposal) = &entry.payload {
                bytes += proposal.batch.len();
            }
            has_room
        });
        Ok(fitting.cloned().collect())
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError<u64>> {
        let last_purged_log_id = self.log().purged;
        Ok(LogState { last_purged_log_id, last_log_id: self.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError<u64>> {
        self.done(ErrorVerb::Write, |done| Job::Vote(*vote, done)).await?;
        self.log().vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError<u64>> {
        Ok(self.log().vote)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result<(), StorageError<u64>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.log().entries.extend(entries.iter().map(|entry| (entry.get_log_id().index, entry.clone())));
        let written = self.write(Job::Append(entries, callback)).await;
        written.map_err(|error| failed(ErrorVerb::Write, &error))
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Result<(), StorageError<u64>> {
        let (purged, entries) = {
            let mut log = self.log();
            log.entries.split_off(&from.index);
            (log.purged, log.entries.values().cloned().collect())
        };
        self.done(ErrorVerb::Delete, |done| Job::Rewrite(purged, entries, done)).await
    }

    async fn purge(&mut self, upto: LogId<u64>) -> Result<(), StorageError<u64>> {
        self.wait_for_snapshot(upto).await.map_err(|error| failed(ErrorVerb::Delete, &error))?;
        let entries = {
            let mut log = self.log();
            log.purged = Some(upto);
            let rest = log.entries.split_off(&(upto.index + 1));
            let purged = std::mem::replace(&mut log.entries, rest);
            log.recently_purged.extend(purged);
            while log.recently_purged.len() > RECENTLY_PURGED_MAX {
                log.recently_purged.pop_first();
            }
            log.entries.values().cloned().collect()
        };
        self.done(ErrorVerb::Delete, |done| Job::Rewrite(Some(upto), entries, done)).await
    }
}
