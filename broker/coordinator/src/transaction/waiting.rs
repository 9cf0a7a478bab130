//! Holds back the requests that arrive while their transactional id is busy, and runs them in their order once it is
//! free. For example, a producer begins its next transaction while the markers of the last one are being written.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicPartition;

use super::{Answer, EndRequest, Init, Slot, Status, Transactions};
use crate::journal::{AppendError, Millis, Producer, Reply, owned_text};

/// How long requests wait for a transactional id, counted from the time at which it became busy. After that they get
/// `CONCURRENT_TRANSACTIONS` at once, so that a stuck transaction does not keep blocking connections.
const WAIT_MS: Millis = 2_000;
/// The maximum number of requests that wait for one transactional id.
const WAITING_MAX: usize = 256;

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// The producer. It waits only for its previous transaction to end, because it need not send a request before the
    /// last one is answered.
    Producer,
    /// A partition's leader (KIP-890). It also waits for a write in flight, because several leaders add their
    /// partitions to a transaction at the same time.
    Leader,
}

/// A request that changes a transactional id.
#[derive(Debug)]
pub(super) enum Request {
    Init(Init),
    Add(Producer, BTreeSet<TopicPartition>),
    End(EndRequest),
}

#[derive(Debug)]
pub(super) struct Waiting {
    request: Request,
    reply: Reply<Answer>,
    pub(super) until: Millis,
}

impl Slot {
    /// The time at which the work began that a request from `sender` waits for, if there is any.
    fn busy_since(&self, sender: Sender) -> Option<Millis> {
        match (self.transaction.status, sender) {
            (Status::Prepare(_), _) => Some(self.transaction.updated_at),
            (_, Sender::Leader) => self.writing_since,
            (_, Sender::Producer) => None,
        }
    }

    fn is_free(&self) -> bool {
        self.ready().is_ok_and(|known| known.settled().is_ok())
    }
}

impl Transactions {
    /// Runs `request` now, or once its transactional id is free.
    pub(super) fn submit(
        &mut self,
        id: &StrBytes,
        sender: Sender,
        request: Request,
        reply: Reply<Answer>,
        now: Millis,
    ) {
        let id = owned_text(id);
        let until = self.slots.get(&id).and_then(|slot| slot.busy_since(sender)).map(|at| at + WAIT_MS);
        let has_room = self.waiting.get(&id).is_none_or(|queue| queue.len() < WAITING_MAX);
        match until {
            Some(until) if now < until && has_room => {
                self.waiting.entry(id.clone()).or_default().push_back(Waiting { request, reply, until });
                self.set_timer(&id);
            }
            _ => self.run(&id, request, reply, now),
        }
    }

    /// Runs the waiting requests until one makes the transactional id busy again. A request whose wait is over runs
    /// in any case, and is refused.
    pub(super) fn resume(&mut self, id: &StrBytes, now: Millis) {
        let Some((id, mut queue)) = self.waiting.remove_entry(id) else { return };
        while let Some(first) =
            queue.pop_front_if(|first| first.until <= now || self.slots.get(&id).is_none_or(Slot::is_free))
        {
            self.run(&id, first.request, first.reply, now);
        }
        if !queue.is_empty() {
            self.waiting.insert(id, queue);
        }
    }

    /// Fails the requests that waited for a failed write. That write may be in the log, so the state in memory cannot
    /// answer them.
    pub(super) fn fail_waiting(&mut self, id: &StrBytes, error: AppendError) {
        for waiting in self.waiting.remove(id).into_iter().flatten() {
            waiting.reply.send(Err(error.for_others().into()));
        }
    }

    fn run(&mut self, id: &StrBytes, request: Request, reply: Reply<Answer>, now: Millis) {
        match request {
            Request::Init(init) => self.run_init(id, &init, reply, now),
            Request::Add(producer, partitions) => self.run_add(id, producer, &partitions, reply, now),
            Request::End(end) => self.run_end(id, &end, reply, now),
        }
    }
}
