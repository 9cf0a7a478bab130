//! Transactional producers of both versions (KIP-890).

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiKey, EndTxnRequest, GroupId, ProducerId,
    TransactionalId, TxnOffsetCommitRequest,
};

use super::producer::{self, Delivery, Identity};
use super::session::{Coordinator, Session, text};
use crate::check::records::{Decision, Partition};
use crate::check::{self, Kind};
use crate::os::clock;

struct Producer<'a> {
    session: &'a mut Session,
    name: String,
    version: u8,
    timeout_ms: i32,
    identity: Identity,
    /// Whether a request had no response. With version 1 it could arrive during the next transaction, as in Kafka,
    /// unless that has a new epoch.
    has_lost_request: bool,
}

pub(super) async fn run(session: &mut Session, version: u8, timeout_ms: i32) {
    let name = format!("producer{}", session.id.unwrap_or_default().0);
    session.note_coordinator(Coordinator::Transaction, &name);
    let timeout_ms = if session.world.sabotages(Kind::TransactionHangs) { 900_000 } else { timeout_ms };
    loop {
        if let Some(node) = session.coordinator(Coordinator::Transaction, &name).await
            && let Some(identity) = producer::initialize(session, node, Some(&name), timeout_ms).await
        {
            let mut producer = Producer {
                session,
                name: name.clone(),
                version,
                timeout_ms,
                identity,
                has_lost_request: false,
            };
            while producer.transact().await.is_some() && !(producer.has_lost_request && version == 1) {
                producer.session.note_success();
                if !producer.session.random.percent(producer.session.client.back_to_back_percent) {
                    producer.session.pause().await;
                }
            }
            // An application may take its time to restart.
            if !session.world.is_ending.get() && session.random.percent(40) {
                clock::sleep(session.random.between(0, 40_000)).await;
            }
        }
        session.back_off().await;
    }
}

impl Producer<'_> {
    /// Runs one transaction. After `None` the producer needs a new epoch.
    async fn transact(&mut self) -> Option<()> {
        let world = self.session.world;
        let transaction = world.records.borrow_mut().begin_transaction();
        self.session.transaction_expires_ms = clock::now_ms() + self.timeout_ms as u64;
        let mut added = BTreeSet::new();
        let mut is_written = true;
        for _ in 0..self.session.random.between(1, 3) {
            let topic = (self.session.client.topic + self.session.random.index(2)) % world.plan.topics.len();
            let partition = (topic, self.session.random.index(self.session.partitions(topic)));
            if self.version == 1 && added.insert(partition) {
                self.add_partition(partition).await?;
            }
            let (began_ms, name) = (clock::now_ms(), self.name.clone());
            let retry_ms = self.session.random.pick(&[0, 20_000]);
            let delivery = Delivery {
                is_leader_enough: false,
                transaction: Some((&name, transaction, self.version)),
                retry_ms,
            };
            is_written = producer::send(self.session, partition, Some(&mut self.identity), delivery).await;
            self.has_lost_request |= clock::now_ms() - began_ms >= 100;
            if !is_written {
                break;
            }
            if self.session.random.percent(20) {
                self.session.pause().await;
            }
        }
        if world.sabotages(Kind::TransactionHangs) {
            std::future::pending::<()>().await;
        }
        let key = (format!("{}-group", self.name), self.session.client.topic, 0);
        let has_offset = is_written && self.session.random.percent(25);
        if has_offset {
            self.commit_offset(&key.0, transaction as i64).await?;
        }

        let commits = is_written && self.session.random.percent(70);
        if commits {
            world.records.borrow_mut().decide(transaction, Decision::Asked);
            if has_offset {
                world.offsets.borrow_mut().on_sent(&key, Some(transaction as i64));
            }
        }
        self.end((commits || world.sabotages(Kind::UncommittedShown)) && !world.sabotages(Kind::NotAtomic))
            .await?;
        world.records.borrow_mut().on_transaction_ended(transaction);
        if commits {
            world.records.borrow_mut().decide(transaction, Decision::Committed);
            if has_offset && world.records.borrow().is_whole(transaction) {
                world.offsets.borrow_mut().on_acknowledged(&key);
            }
        }
        check::count(if commits { "committed transactions" } else { "aborted transactions" });
        if is_written { Some(()) } else { None }
    }

    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(text(&self.name))
    }

    /// Repeats a request to a coordinator while its error is retriable, for a limited time.
    async fn retry(
        &mut self,
        api: ApiKey,
        mut attempt: impl AsyncFnMut(&mut Self) -> Option<i16>,
    ) -> Option<()> {
        let deadline_ms = clock::now_ms() + self.session.client.timeout_ms;
        while clock::now_ms() < deadline_ms {
            let code = attempt(self).await;
            self.has_lost_request |= code.is_none();
            match code.map(|code| (self.session.is_ok(api, code), ResponseError::try_from_code(code))) {
                Some((true, _)) => return Some(()),
                Some((_, Some(ResponseError::ConcurrentTransactions))) => {
                    clock::sleep(self.session.random.between(20, 200)).await
                }
                Some((_, Some(error))) if !error.is_retriable() => return None,
                _ => self.session.back_off().await,
            }
        }
        None
    }

    async fn add_partition(&mut self, (topic, partition): Partition) -> Option<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(self.session.topic_name(topic))
            .with_partitions(vec![partition as i32]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(ProducerId(self.identity.id))
            .with_v3_and_below_producer_epoch(self.identity.epoch)
            .with_v3_and_below_topics(vec![topic]);
        self.retry(ApiKey::AddPartitionsToTxn, async |this| {
            let node = this.session.coordinator(Coordinator::Transaction, &this.name).await?;
            let response = this.session.call(node, request.clone(), 0..=3, 0).await?;
            Some(
                response
                    .results_by_topic_v3_and_below
                    .first()?
                    .results_by_partition
                    .first()?
                    .partition_error_code,
            )
        })
        .await
    }

    async fn commit_offset(&mut self, group: &str, offset: i64) -> Option<()> {
        let (id, epoch) = (ProducerId(self.identity.id), self.identity.epoch);
        if self.version == 1 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_producer_id(id)
                .with_producer_epoch(epoch)
                .with_group_id(GroupId(text(group)));
            self.retry(ApiKey::AddOffsetsToTxn, async |this| {
                let node = this.session.coordinator(Coordinator::Transaction, &this.name).await?;
                Some(this.session.call(node, request.clone(), 0..=3, 0).await?.error_code)
            })
            .await?;
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(self.session.topic_name(self.session.client.topic));
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(GroupId(text(group)))
            .with_producer_id(id)
            .with_producer_epoch(epoch)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let versions = if self.version == 1 { 0..=4 } else { 5..=5 };
        self.retry(ApiKey::TxnOffsetCommit, async |this| {
            let node = this.session.coordinator(Coordinator::Group, group).await?;
            let response = this.session.call(node, request.clone(), versions.clone(), 0).await?;
            Some(response.topics.first()?.partitions.first()?.error_code)
        })
        .await
    }

    async fn end(&mut self, commits: bool) -> Option<()> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(ProducerId(self.identity.id))
            .with_producer_epoch(self.identity.epoch)
            .with_committed(commits);
        self.retry(ApiKey::EndTxn, async |this| {
            let node = this.session.coordinator(Coordinator::Transaction, &this.name).await?;
            let response = this
                .session
                .call(node, request.clone(), if this.version == 1 { 0..=4 } else { 5..=5 }, 0)
                .await?;
            if this.version == 2 && response.error_code == 0 {
                this.identity = Identity {
                    id: response.producer_id.0,
                    epoch: response.producer_epoch,
                    sequences: Default::default(),
                };
            }
            Some(response.error_code)
        })
        .await
    }
}
