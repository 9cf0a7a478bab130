//! The transaction coordinator for one partition of `__transaction_state` (KIP-98, KIP-890).
//!
//! [`Transactions`] is a state machine without I/O. A change to a transactional id's state takes effect only after it
//! is committed to the log. Until then, other requests to change that id wait, as [`Sender`] describes, or get
//! `CONCURRENT_TRANSACTIONS`.

mod config;
mod record;
mod slot;
mod state;
mod transition;
mod version;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, ProducerId, TopicPartition};
use wire::records::transaction::TransactionRecord;

use crate::journal::{
    AppendError, Appended, Content, CoordinatorShard, Entry, Millis, Producer, Record, Reply,
};
use crate::timers::Timers;

pub use config::TransactionConfig;
pub use state::{Decision, Status, Transaction};

use slot::Slot;
use transition::End;
pub use version::TransactionVersion;
pub use waiting::Sender;
use waiting::{Request, Waiting};

pub use crate::deprecated::transaction::*;

/// The backoff before retrying a failed write that the coordinator started on its own, such as the abort of a
/// timed-out transaction.
const RETRY_MS: Millis = 1_000;

/// The producer id and epoch to continue with, or the error for the client.
pub type Answer = Result<Producer, ResponseError>;

/// The action to take once a transactional id's next state is committed.
#[derive(Debug)]
pub struct PostCommit {
    transactional_id: StrBytes,
    /// The state that is being written, or `None` if the transactional id is being deleted.
    next: Option<Transaction>,
    reply: Option<(Reply<Answer>, Answer)>,
}

/// A prepared transaction whose markers must be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The transactional id.
    pub transactional_id: StrBytes,
    /// The producer id and epoch for the markers.
    pub producer: Producer,
    /// Whether the markers' epoch is one above the transaction's (KIP-890).
    pub is_of_next_epoch: bool,
    /// Commit or abort.
    pub decision: Decision,
    /// The partitions that need a marker.
    pub partitions: BTreeSet<TopicPartition>,
}

/// InitProducerId for a transactional id.
#[derive(Clone, Debug)]
pub struct Init {
    /// The transactional id.
    pub transactional_id: StrBytes,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if it is recovering from an error.
    pub expected: Option<Producer>,
    /// An unused producer id that the coordinator can assign. It is required if the transactional id is new or
    /// [`Transactions::needs_producer_id`] returns `true`, and may otherwise be [`ProducerId::NONE`].
    pub fresh: ProducerId,
}

/// The parameters of an `EndTxn` request.
#[derive(Clone, Debug)]
pub struct EndRequest {
    /// The transactional id.
    pub transactional_id: StrBytes,
    /// The requesting producer.
    pub producer: Producer,
    /// Commit or abort.
    pub decision: Decision,
    /// Whether the producer takes a new epoch from the response (since version 5).
    pub new_epoch: bool,
    /// An unused producer id that the coordinator can assign. It is required only if
    /// [`Transactions::needs_producer_id`] returns `true`.
    pub fresh: Option<ProducerId>,
}

/// The transactional ids of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct Transactions {
    config: Arc<TransactionConfig>,
    version: TransactionVersion,
    slots: BTreeMap<StrBytes, Slot>,
    /// The requests that wait for a busy transactional id, oldest first.
    waiting: BTreeMap<StrBytes, VecDeque<Waiting>>,
    timers: Timers<StrBytes>,
    endings: Vec<Ending>,
    entries: Vec<Entry<PostCommit>>,
    /// The wall-clock time minus the monotonic time, used to convert timestamps for the log. In-memory times are
    /// monotonic, so that a jump of the wall clock does not affect timeouts.
    wall_offset_ms: Millis,
}

impl Transactions {
    /// An empty shard, ready for log replay.
    #[must_use]
    pub fn new(config: Arc<TransactionConfig>) -> Self {
        let slots = BTreeMap::new();
        let timers = Timers::default();
        let version = TransactionVersion::default();
        Self {
            config,
            version,
            slots,
            waiting: BTreeMap::new(),
            timers,
            endings: Vec::new(),
            entries: Vec::new(),
            wall_offset_ms: 0,
        }
    }

    /// Converts a monotonic timestamp of a [`Transaction`] to wall-clock time.
    #[must_use]
    pub const fn wall_time(&self, at: Millis) -> Millis {
        at.saturating_add(self.wall_offset_ms)
    }

    /// Makes the coordinator read the cluster's `transaction.version` from `version`. By default it assumes the
    /// latest level.
    #[must_use]
    pub fn following(self, version: TransactionVersion) -> Self {
        Self { version, ..self }
    }

    /// Handles `InitProducerId`, and responds with the new producer id and epoch.
    pub fn init(&mut self, init: Init, reply: Reply<Answer>, now: Millis) {
        if let Err(error) = self.config.check_init(&init.transactional_id, init.timeout_ms) {
            return reply.send(Err(error));
        }
        let id = init.transactional_id.clone();
        self.submit(&id, Sender::Producer, Request::Init(init), reply, now);
    }

    fn run_init(&mut self, id: &StrBytes, init: &Init, reply: Reply<Answer>, now: Millis) {
        let fresh = Some(init.fresh).filter(|fresh| *fresh != ProducerId::NONE);
        if fresh.is_none() && !self.slots.contains_key(id) {
            return reply.send(Err(ResponseError::CoordinatorLoadInProgress));
        }

        let may_resume = self.version.bumps_epochs();
        let slot =
            self.slots.entry(id.clone()).or_insert_with(|| Slot::new(Transaction::new(init.fresh, now)));
        let next =
            slot.ready().and_then(|known| known.init(init.expected, init.timeout_ms, fresh, may_resume, now));

        match next {
            Err(error) => reply.send(Err(error)),
            Ok(next) => {
                let begins = next.status == Status::Empty;
                // If an open transaction has to be aborted first, respond with `CONCURRENT_TRANSACTIONS`, as Kafka does.
                // The client's retry then waits until the abort completes.
                let response =
                    if begins { Ok(next.producer) } else { Err(ResponseError::ConcurrentTransactions) };
                self.write(id, Some(next), Some((reply, response)), now);
            }
        }
    }

    /// Adds partitions to the producer's open transaction, starting a new transaction if none is open.
    pub fn add_partitions(
        &mut self,
        transactional_id: &StrBytes,
        producer: Producer,
        partitions: BTreeSet<TopicPartition>,
        sender: Sender,
        reply: Reply<Answer>,
        now: Millis,
    ) {
        self.submit(transactional_id, sender, Request::Add(producer, partitions), reply, now);
    }

    fn run_add(
        &mut self,
        id: &StrBytes,
        producer: Producer,
        partitions: &BTreeSet<TopicPartition>,
        reply: Reply<Answer>,
        now: Millis,
    ) {
        let next = self.known(id).and_then(|known| known.add(producer, partitions, now));
        match next {
            Err(error) => reply.send(Err(error)),
            Ok(None) => reply.send(Ok(producer)),
            Ok(next) => self.write(id, next, Some((reply, Ok(producer))), now),
        }
    }

    /// Checks that `partition` is in the producer's open transaction. A leader does this before it appends
    /// (KIP-890).
    ///
    /// # Errors
    /// If the producer is unknown or fenced, or it has no ongoing transaction that includes `partition`.
    pub fn verify(
        &self,
        transactional_id: &StrBytes,
        producer: Producer,
        partition: &TopicPartition,
    ) -> Result<(), ResponseError> {
        // Use the committed state, even though a write that ends the transaction may be in flight. The producer's
        // records still cannot land after the marker: the partition leader either delays the marker until they are
        // appended, or rejects them if the marker arrived first.
        let known = &self.slot(transactional_id)?.transaction;
        known.accept(producer)?;
        let is_part = known.settled()?.status == Status::Ongoing && known.partitions.contains(partition);
        if is_part { Ok(()) } else { Err(ResponseError::TransactionAbortable) }
    }

    /// Whether the next [`EndRequest`] needs a fresh producer id.
    #[must_use]
    pub fn needs_producer_id(&self, transactional_id: &StrBytes) -> bool {
        self.slots.get(transactional_id).is_some_and(|slot| slot.transaction.is_epoch_exhausted())
    }

    /// Handles `EndTxn`. Responds once the `PrepareCommit` or `PrepareAbort` state is committed, without waiting for
    /// the transaction markers.
    pub fn end(&mut self, request: EndRequest, reply: Reply<Answer>, now: Millis) {
        let id = request.transactional_id.clone();
        self.submit(&id, Sender::Producer, Request::End(request), reply, now);
    }

    fn run_end(&mut self, id: &StrBytes, request: &EndRequest, reply: Reply<Answer>, now: Millis) {
        let EndRequest { producer, decision, new_epoch, fresh, .. } = *request;
        let known = self.slot(id).and_then(|slot| {
            if !new_epoch {
                slot.transaction.accept(producer)?;
            }
            slot.ready()
        });
        match known.and_then(|known| known.end(producer, decision, new_epoch, fresh, now)) {
            Err(error) => reply.send(Err(error)),
            Ok(End::Already) => {
                reply.send(self.known(id).map(Transaction::next_producer));
            }
            Ok(End::Decide(next)) => {
                let response = Ok(next.next_producer());
                self.write(id, Some(next), Some((reply, response)), now);
            }
        }
    }

    /// Takes the transactions prepared since the last call. The caller must retry their markers until all are
    /// written.
    pub fn take_endings(&mut self) -> Vec<Ending> {
        std::mem::take(&mut self.endings)
    }

    /// Records that the markers of an [`Ending`] are written to all its partitions, so the transaction can
    /// complete.
    pub fn marked(&mut self, ending: &Ending, now: Millis) {
        if let Some(slot) = self.slots.get_mut(&ending.transactional_id)
            && slot.transaction.producer == ending.producer
            && matches!(slot.transaction.status, Status::Prepare(_))
        {
            slot.marked = true;
            self.advance(&ending.transactional_id, now);
        }
    }

    /// Like [`Self::marked`], for markers that a partition has refused because it has a later epoch of the producer. If
    /// this coordinator can still write, it was restored from an earlier time, and the producer needs a new id.
    pub fn superseded(&mut self, ending: &Ending, now: Millis) {
        if let Some(slot) = self.slots.get_mut(&ending.transactional_id)
            && slot.transaction.producer == ending.producer
        {
            slot.is_behind = slot.transaction.successor.is_none();
        }
        self.marked(ending, now);
    }

    /// Returns the committed state of a transactional id, or `None` if this coordinator does not know it.
    #[must_use]
    pub fn get(&self, transactional_id: &StrBytes) -> Option<&Transaction> {
        self.slots.get(transactional_id).map(|slot| &slot.transaction)
    }

    /// All transactional ids.
    pub fn iter(&self) -> impl Iterator<Item = (&StrBytes, &Transaction)> {
        self.slots.iter().map(|(id, slot)| (id, &slot.transaction))
    }

    fn known(&self, transactional_id: &StrBytes) -> Result<&Transaction, ResponseError> {
        self.slot(transactional_id)?.ready()
    }

    fn slot(&self, transactional_id: &StrBytes) -> Result<&Slot, ResponseError> {
        self.slots.get(transactional_id).ok_or(ResponseError::InvalidProducerIdMapping)
    }

    /// Performs the coordinator-initiated transition that is due, if any: completes a transaction whose markers are
    /// written, aborts one that has timed out, or expires an idle transactional id.
    fn advance(&mut self, id: &StrBytes, now: Millis) {
        let Some(slot) = self.slots.get(id) else { return };
        let known = &slot.transaction;
        if slot.deadline(&self.config).is_some_and(|at| at <= now) {
            let next = match known.status {
                Status::Prepare(decision) if slot.is_behind => {
                    Some(known.complete(decision, now).exhausted())
                }
                Status::Prepare(decision) => Some(known.complete(decision, now)),
                Status::Ongoing => {
                    tracing::info!(transactional_id = %id, producer = %known.producer.id, "transaction timed out: aborting");
                    Some(known.fence(self.version.bumps_epochs(), now))
                }
                Status::Empty | Status::Complete(_) => None,
            };
            self.write(id, next, None, now);
        }
        self.set_timer(id);
    }

    fn write(
        &mut self,
        id: &StrBytes,
        next: Option<Transaction>,
        reply: Option<(Reply<Answer>, Answer)>,
        now: Millis,
    ) {
        if let Some(slot) = self.slots.get_mut(id) {
            debug_assert!(
                slot.writing_since.is_none(),
                "a transactional id has one append in flight at a time"
            );
            debug_assert!(slot.may_become(next.as_ref()), "{slot:?} becomes {next:?}");
            slot.writing_since = Some(now);
            let content =
                Content::Records(None, vec![record::record(id, next.as_ref(), self.wall_offset_ms)]);
            self.entries
                .push(Entry { content, then: PostCommit { transactional_id: id.clone(), next, reply } });
        }
    }

    fn set_timer(&mut self, id: &StrBytes) {
        let transition = self.slots.get(id).and_then(|slot| slot.deadline(&self.config));
        let refusal = self.waiting.get(id).and_then(VecDeque::front).map(|first| first.until);
        if let Some(at) = transition.into_iter().chain(refusal).min() {
            self.timers.set(id, at);
        }
    }
}

impl CoordinatorShard for Transactions {
    type Then = PostCommit;

    fn replay(&mut self, record: Record, at: Offset, _producer: Option<ProducerId>, _now: Millis) {
        match TransactionRecord::decode(&record.key, record.value.as_deref()) {
            Ok(Some(record)) => self.replay_record(record),
            Ok(None) => tracing::debug!(%at, "skipping a transaction record of unknown type"),
            Err(error) => {
                tracing::error!(%at, %error, "skipping an unreadable transaction record")
            }
        }
    }

    /// Does nothing, because this coordinator's log has no transactional records.
    fn end_transaction(&mut self, _producer: ProducerId, _committed: bool) {}

    fn loaded(&mut self, now: Millis) {
        self.begin(now);
    }

    fn set_wall_offset(&mut self, offset_ms: Millis) {
        self.wall_offset_ms = offset_ms;
    }

    fn tick(&mut self, now: Millis) {
        while let Some(id) = self.timers.next_due(now) {
            self.resume(&id, now);
            self.advance(&id, now);
        }
    }

    fn deadline(&self) -> Option<Millis> {
        self.timers.next_at()
    }

    fn take_entries(&mut self) -> Vec<Entry<PostCommit>> {
        std::mem::take(&mut self.entries)
    }

    fn appended(&mut self, then: PostCommit, appended: Appended, now: Millis) {
        let PostCommit { transactional_id: id, next, reply } = then;
        let Some(slot) = self.slots.get_mut(&id) else { return };
        debug_assert!(
            slot.writing_since.is_some(),
            "a transactional id is not replaced while its change is written"
        );
        slot.writing_since = None;
        if appended == Err(AppendError::TooLarge) {
            tracing::warn!(transactional_id = %id, "cannot write the transaction's state: it exceeds max.message.bytes");
        }

        match (appended, next) {
            (Ok(_), Some(next)) => {
                (slot.marked, slot.is_behind) = (false, false);
                slot.transaction = next;
                self.endings.extend(slot.ending(&id));
            }
            (Ok(_), None) => {
                self.slots.remove(&id);
            }
            // Remove the transactional id: its first InitProducerId write failed, so it has no committed state.
            (Err(_), _) if slot.transaction.producer.epoch.0 < 0 => {
                self.slots.remove(&id);
            }
            (Err(_), _) => slot.retry_at = now + RETRY_MS,
        }

        if let Some((reply, response)) = reply {
            let for_client = |error| match error {
                AppendError::TooLarge => ResponseError::UnknownServerError,
                error => error.into(),
            };
            reply.send(appended.map_err(for_client).and(response));
        }
        match appended {
            Ok(_) => self.resume(&id, now),
            Err(error) => self.fail_waiting(&id, error),
        }
        self.set_timer(&id);
    }

    fn has_errands(&self) -> bool {
        !self.endings.is_empty()
    }

    /// Whether the write ends a transaction or deletes a transactional id. Ending one can free disk space, because
    /// an open transaction blocks compaction, tiering and deletion under disk pressure.
    fn frees_space(then: &PostCommit) -> bool {
        then.next.as_ref().is_none_or(|next| matches!(next.status, Status::Prepare(_) | Status::Complete(_)))
    }
}
