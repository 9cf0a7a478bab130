//! An idempotent producer with several batches in flight, which recovers from a refused sequence as the Java client
//! and franz-go do: it takes a new epoch, and sends the batches again. If the log already has them, they are duplicated.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::producer::{self, DELIVERY_MS, Delivery, Identity};
use super::session::Session;
use crate::check;
use crate::check::records::{Partition, RecordId};
use crate::os::clock;

struct Pipeline<'a> {
    session: &'a mut Session,
    identity: Identity,
    /// The partitions that have acknowledged a batch of this epoch. Any other gets one batch at a time, as from
    /// franz-go, because a log accepts any sequence from a producer that it does not know.
    confirmed: BTreeSet<Partition>,
    /// The newest leader epoch of each partition. Clients ignore older metadata, because a former leader lacks the
    /// latest batches, and would refuse the next one's sequence.
    leader_epochs: BTreeMap<(Uuid, usize), i32>,
}

/// A batch that is not acknowledged yet.
struct Pending {
    ids: Vec<RecordId>,
    batch: Bytes,
}

/// What became of the batches that were sent together.
enum Attempt {
    Acknowledged,
    Refused(ResponseError),
    Unknown,
}

pub(super) async fn run(session: &mut Session) {
    loop {
        let node = session.random.pick(&session.world.plan.cluster.brokers);
        if let Some(identity) = producer::initialize(session, node, None, -1).await {
            let mut pipeline =
                Pipeline { session, identity, confirmed: BTreeSet::new(), leader_epochs: BTreeMap::new() };
            while let Some(batches) = pipeline.send().await {
                pipeline.session.note_success();
                // This keeps the rate of a producer that sends one batch at a time.
                for _ in 0..batches {
                    pipeline.session.pause().await;
                }
            }
        }
        session.back_off().await;
    }
}

impl Pipeline<'_> {
    /// Sends new batches to one partition, and returns their number once all are acknowledged.
    async fn send(&mut self) -> Option<u64> {
        let topic = self.session.client.topic;
        let partition = (topic, self.session.random.index(self.session.partitions(topic)));
        let count = self.session.random.between(2, self.session.client.in_flight_max);
        let mut pending = Vec::new();
        for _ in 0..count {
            let ids = producer::new_records(self.session, partition, Delivery::default());
            pending.push(self.build(partition, ids));
        }
        let deadline_ms = clock::now_ms() + DELIVERY_MS;
        while !pending.is_empty() {
            if clock::now_ms() >= deadline_ms {
                return None;
            }
            match self.attempt(partition, &mut pending).await {
                Attempt::Acknowledged => {}
                Attempt::Refused(
                    ResponseError::OutOfOrderSequenceNumber | ResponseError::UnknownProducerId,
                ) => {
                    self.bump_epoch()?;
                    pending = pending.into_iter().map(|it| self.build(partition, it.ids)).collect();
                }
                Attempt::Refused(error) if !error.is_retriable() => return None,
                Attempt::Refused(_) | Attempt::Unknown => self.session.back_off().await,
            }
        }
        Some(count)
    }

    fn build(&mut self, partition: Partition, ids: Vec<RecordId>) -> Pending {
        let batch =
            producer::build(self.session, partition, &ids, Some(&mut self.identity), Delivery::default());
        Pending { ids, batch }
    }

    /// A producer without a transactional id raises its epoch by itself (KIP-360).
    fn bump_epoch(&mut self) -> Option<()> {
        check::count("epochs bumped after a refused sequence");
        self.identity.epoch = self.identity.epoch.checked_add(1)?;
        self.identity.sequences.clear();
        self.confirmed.clear();
        Some(())
    }

    /// Sends the pending batches once, and removes those that are acknowledged.
    async fn attempt(&mut self, partition: Partition, pending: &mut Vec<Pending>) -> Attempt {
        let Some(assignment) = self.session.assignment(partition).await else { return Attempt::Unknown };
        let newest = self.leader_epochs.entry((assignment.topic_id, partition.1)).or_default();
        if assignment.leader_epoch < *newest {
            return Attempt::Unknown;
        }
        *newest = assignment.leader_epoch;

        let in_flight = if self.confirmed.contains(&partition) { pending.len() } else { 1 };
        let batches = pending[..in_flight].iter().map(|it| it.batch.clone()).collect();
        let asked_ms = clock::now_ms();
        let results =
            producer::produce_all(self.session, partition, &assignment, batches, Delivery::default()).await;
        for (index, sent) in std::mem::take(pending).into_iter().enumerate() {
            if let Some(Ok(offset)) = results.get(index) {
                producer::note_acknowledged(self.session, partition, &sent.ids, asked_ms, *offset);
                self.confirmed.insert(partition);
            } else {
                pending.push(sent);
            }
        }
        // Only the first error counts, because a batch that follows a refused one is out of order.
        match results.iter().find_map(|result| result.err()) {
            Some(error) => Attempt::Refused(error),
            None if results.len() == in_flight => Attempt::Acknowledged,
            None => Attempt::Unknown,
        }
    }
}
