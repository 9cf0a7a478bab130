//! Producers. Only an idempotent one sends a batch again.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, InitProducerIdRequest, ProduceRequest, ProduceResponse, TransactionalId,
};
use wire::batch::{BatchBuilder, Compression};
use wire::ids::{Offset, ProducerEpoch, ProducerId};

use super::session::{Session, text};
use crate::check::records::{self, Partition, RecordId, TransactionId};
use crate::check::{self, Kind};
use crate::os::clock;
use crate::plan::{Guarantee, NodeId, Role};
use crate::world::view::Assignment;

/// Kafka's `delivery.timeout.ms`.
pub(super) const DELIVERY_MS: u64 = 120_000;

/// An idempotent producer's identity.
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) sequences: std::collections::BTreeMap<Partition, i32>,
}

/// How a batch is sent.
#[derive(Clone, Copy, Default)]
pub(super) struct Delivery<'a> {
    pub(super) is_leader_enough: bool,
    /// The transactional id, the transaction and its version.
    pub(super) transaction: Option<(&'a str, TransactionId, u8)>,
    /// For how long it is retried.
    pub(super) retry_ms: u64,
}

pub(super) async fn run(session: &mut Session, guarantee: Guarantee) {
    let is_idempotent = guarantee == Guarantee::Idempotent;
    let retry_ms = if is_idempotent { DELIVERY_MS } else { 0 };
    let delivery =
        Delivery { is_leader_enough: guarantee == Guarantee::LeaderOnly, transaction: None, retry_ms };
    let mut identity = None;
    loop {
        if is_idempotent && identity.is_none() {
            let node = session.random.pick(&session.world.plan.cluster.brokers);
            identity = initialize(session, node, None, -1).await;
        }
        let topic = session.client.topic;
        let partition = (topic, session.random.index(session.partitions(topic)));
        if is_idempotent == identity.is_some() && send(session, partition, identity.as_mut(), delivery).await
        {
            session.note_success();
            session.pause().await;
        } else {
            identity = None;
            session.back_off().await;
        }
    }
}

pub(super) async fn initialize(
    session: &mut Session,
    node: NodeId,
    transactional_id: Option<&str>,
    timeout_ms: i32,
) -> Option<Identity> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(transactional_id.map(|id| TransactionalId(text(id))))
        .with_transaction_timeout_ms(timeout_ms);
    let response = session.call(node, request, 0..=5, 0).await?;
    let identity = Identity {
        id: response.producer_id.0,
        epoch: response.producer_epoch,
        sequences: Default::default(),
    };
    if session.is_ok(ApiKey::InitProducerId, response.error_code) { Some(identity) } else { None }
}

/// Sends new records, and returns whether they were acknowledged.
pub(super) async fn send(
    session: &mut Session,
    partition: Partition,
    mut identity: Option<&mut Identity>,
    delivery: Delivery<'_>,
) -> bool {
    let ids = new_records(session, partition, delivery);
    let batch = build(session, partition, &ids, identity.as_deref_mut(), delivery);
    let deadline_ms = clock::now_ms() + delivery.retry_ms;
    loop {
        let asked_ms = clock::now_ms();
        match produce(session, partition, batch.clone(), delivery).await {
            Some(Ok(offset)) => {
                if !delivery.is_leader_enough {
                    note_acknowledged(session, partition, &ids, asked_ms, offset);
                }
                if session.world.sabotages(Kind::RecordRepeated) {
                    let again = build(session, partition, &ids, identity, delivery);
                    produce(session, partition, again, delivery).await;
                }
                return true;
            }
            Some(Err(error)) if !error.is_retriable() => return false,
            _ if clock::now_ms() >= deadline_ms => return false,
            _ => session.back_off().await,
        }
    }
}

/// Tells the checks that a request of `asked_ms` has put these records at `offset`, with `acks=all`.
pub(super) fn note_acknowledged(
    session: &Session,
    partition: Partition,
    ids: &[RecordId],
    asked_ms: u64,
    offset: i64,
) {
    // A retry of a batch that is no longer in the log is acknowledged without an offset.
    if offset >= 0 {
        for (offset, id) in (offset..).zip(ids) {
            session.world.records.borrow_mut().on_seen(partition, "Produce", asked_ms, offset, Some(*id));
        }
        check::count("acknowledged batches");
    }
}

pub(super) fn new_records(
    session: &mut Session,
    partition: Partition,
    delivery: Delivery<'_>,
) -> Vec<RecordId> {
    let Role::Producer { records_max, value_bytes_max, keys, .. } = session.client.role else {
        return Vec::new();
    };
    let (random, mut records) = (&mut session.random, session.world.records.borrow_mut());
    // The keys drift, so that old ones get no new records and their last ones must stay.
    let first_key = clock::now_ms() / 20_000 * keys / 3;
    let count = random.between(1, records_max);
    let new = |_| {
        let value_bytes =
            if random.percent(15) { None } else { Some(random.between(0, value_bytes_max) as usize) };
        let transaction = delivery.transaction.map(|(_, transaction, _)| transaction);
        records.new_record(partition, first_key + random.between(1, keys), value_bytes, transaction)
    };
    (0..count).map(new).collect()
}

pub(super) fn build(
    session: &Session,
    partition: Partition,
    ids: &[RecordId],
    identity: Option<&mut Identity>,
    delivery: Delivery<'_>,
) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(0));
    if let Role::Producer { compression, .. } = session.client.role {
        builder = builder.compression(Compression::from_id(compression).unwrap_or_default());
    }
    if let Some(identity) = identity {
        let sequence = identity.sequences.entry(partition).or_default();
        builder = builder.producer(ProducerId(identity.id), ProducerEpoch(identity.epoch), *sequence);
        *sequence += ids.len() as i32;
    }
    if delivery.transaction.is_some() {
        builder = builder.transactional();
    }
    records::encode(builder, ids, &session.world.records.borrow().sent)
}

async fn produce(
    session: &mut Session,
    partition: Partition,
    batch: Bytes,
    delivery: Delivery<'_>,
) -> Option<Result<i64, ResponseError>> {
    let assignment = session.assignment(partition).await?;
    produce_all(session, partition, &assignment, vec![batch], delivery).await.pop()
}

/// Sends each batch to the leader in a request of its own. Returns their offsets or errors, up to the first response
/// that is lost.
pub(super) async fn produce_all(
    session: &mut Session,
    partition: Partition,
    assignment: &Assignment,
    batches: Vec<Bytes>,
    delivery: Delivery<'_>,
) -> Vec<Result<i64, ResponseError>> {
    let Some(leader) = assignment.leader else { return Vec::new() };
    let wait_ms = session.client.timeout_ms;
    let request = |batch| {
        let data = PartitionProduceData::default().with_index(partition.1 as i32).with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(session.topic_name(partition.0))
            .with_topic_id(assignment.topic_id)
            .with_partition_data(vec![data]);
        ProduceRequest::default()
            .with_transactional_id(delivery.transaction.map(|(id, ..)| TransactionalId(text(id))))
            .with_acks(if delivery.is_leader_enough { 1 } else { -1 })
            .with_timeout_ms(wait_ms as i32)
            .with_topic_data(vec![topic])
    };
    let requests = batches.into_iter().map(request).collect();
    let versions = match delivery.transaction {
        None => 7..=13,
        Some((.., 1)) => 7..=11,
        Some(_) => 12..=13,
    };
    let responses = session.call_all(leader, requests, versions, wait_ms).await;
    let result = |response: &ProduceResponse| {
        let response = response.responses.first()?.partition_responses.first()?;
        session.is_ok(ApiKey::Produce, response.error_code);
        Some(ResponseError::try_from_code(response.error_code).map_or(Ok(response.base_offset), Err))
    };
    responses.iter().map_while(result).collect()
}
