//! Writes a share group's rejected and undeliverable records to its dead-letter queue (KIP-1191).
//!
//! A record's state is persisted as archiving before the record is written to the dead-letter queue, and as archived
//! afterwards. The record therefore reaches the queue at least once, even if the leader changes.

use coordinator::share::DeadLetters;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::StrBytes;
use metadata::image::ConfigResource;
use wire::ids::{Offset, TopicId, TopicName};

use super::dead_letter_batch::DeadLetterBatch;
use super::{SharePartition, Shares};
use crate::config::GroupOverrides;
use crate::network::Backoff;

/// The topic config that allows a topic to be used as a dead-letter queue.
const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";

/// The amount of the source partition that is read for one batch of dead letters.
const READ_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum DeadLetterError {
    /// A permanent failure. The records are archived without a dead letter, as in Kafka.
    #[error("{0}")]
    Refused(String),
    /// A temporary failure. The write is retried, and the records stay in the archiving state.
    #[error("{0}")]
    Retriable(String),
}

impl From<ResponseError> for DeadLetterError {
    fn from(error: ResponseError) -> Self {
        if error.is_retriable() {
            Self::Retriable(error.to_string())
        } else {
            Self::Refused(error.to_string())
        }
    }
}

/// The dead-letter topic partition that a share partition writes to.
struct Queue {
    topic_id: TopicId,
    partition: i32,
    batch_bytes_max: usize,
    copies_records: bool,
}

impl SharePartition {
    /// Writes rejected and undeliverable records to the dead-letter queue, until the share partition is closed.
    pub(super) async fn write_dead_letters(&self, shares: &Shares) {
        let group = &self.key.group_id;
        let partition = self.replica.name();
        let mut backoff = None;
        while let Ok(next) = self.with(|deliveries| deliveries.next_dead_letters()) {
            let Some(letters) = next else {
                self.persisted.notified().await;
                continue;
            };
            let last = match self.write_batch(shares, letters).await {
                Ok(last) => last,
                Err(DeadLetterError::Refused(reason)) => {
                    let first = letters.first;
                    let last = letters.last;
                    tracing::error!(%group, %partition, %first, %last, reason, "archiving records without a dead letter");
                    last
                }
                Err(DeadLetterError::Retriable(reason)) => {
                    if backoff.is_none() {
                        tracing::warn!(%group, %partition, reason, "cannot write to the dead-letter queue; retrying");
                    }
                    backoff.get_or_insert_with(Backoff::default).wait().await;
                    continue;
                }
            };
            backoff = None;
            // Ignore the error of a closed share partition: the next leader writes these dead letters again.
            let _ = self.with(|deliveries| deliveries.archive(letters.first, last));
            self.stepped.notify_one();
        }
    }

    /// Writes as many of `letters` as fit into one batch, and returns the last source offset handled.
    async fn write_batch(&self, shares: &Shares, letters: DeadLetters) -> Result<Offset, DeadLetterError> {
        let queue = self.queue(shares)?;
        let source = self.replica.name();
        let log = self.replica.log();
        let mut batch = DeadLetterBatch::new(
            &self.key.group_id,
            source,
            letters,
            storage::now_ms(),
            queue.batch_bytes_max,
        );
        if letters.first < log.start_offset() {
            batch.add_unreadable(log.start_offset().plus(-1));
        } else {
            let offsets = letters.first..self.replica.reached().high_watermark;
            let read = self.replica.read_committed(offsets, READ_BYTES_MAX, false).await;
            let read = read.map_err(|error| DeadLetterError::Retriable(error.to_string()))?;
            let read = read
                .ok_or_else(|| DeadLetterError::Retriable("the records are in remote storage".to_owned()))?;
            batch.add_stored(read.batches, queue.copies_records);
        }
        let (last, batch) = batch.finish();
        if let Some(batch) = batch {
            shares.coordinators.leaders().produce(queue.topic_id, queue.partition, batch).await?;
        }
        Ok(last)
    }

    fn queue(&self, shares: &Shares) -> Result<Queue, DeadLetterError> {
        let image = shares.metadata.borrow().image.clone();
        let config = &shares.config;
        let own = GroupOverrides::new(&image, &self.key.group_id, shares.replicas.node_id());
        let refuse = |reason: String| Err(DeadLetterError::Refused(reason));
        let name = own.text("errors.deadletterqueue.topic.name").unwrap_or_default();
        let prefix = own.broker_text("errors.deadletterqueue.topic.name.prefix");
        let prefix = prefix.unwrap_or(&config.groups.dead_letter_topic_prefix);
        if !TopicName::is_valid(name) || name.starts_with("__") || !name.starts_with(prefix) {
            return refuse(format!("the queue {name:?} is not a topic name that starts with {prefix:?}"));
        }
        let is_true = |value: &str| value.trim().eq_ignore_ascii_case("true");
        let Some(topic) = image.topic(name) else {
            let creates = own.broker_text("errors.deadletterqueue.auto.create.topics.enable");
            if !creates.map_or(config.groups.dead_letter_auto_create, is_true) {
                return refuse(format!("topic {name} does not exist"));
            }
            let failure = shares.coordinators.topic_creator().create(vec![creatable(name)]).pop();
            return Err(DeadLetterError::Retriable(
                failure.unwrap_or_else(|| format!("topic {name} is being created")),
            ));
        };
        let topic_config = |key| image.config(&ConfigResource::Topic(topic.name.clone()), key);
        if !topic_config(ENABLE_KEY).is_some_and(is_true) {
            return refuse(format!("topic {name} does not have {ENABLE_KEY}=true"));
        }
        let bytes_max = topic_config("max.message.bytes").or_else(|| own.broker_text("message.max.bytes"));
        let bytes_max =
            bytes_max.and_then(|value| value.trim().parse().ok()).unwrap_or(config.message_max_bytes);
        Ok(Queue {
            topic_id: topic.id,
            partition: self.key.partition % i32::try_from(topic.partitions.len().max(1)).unwrap_or(i32::MAX),
            batch_bytes_max: usize::try_from(bytes_max).unwrap_or(0),
            copies_records: own.get("errors.deadletterqueue.copy.record.enable", false),
        })
    }
}

fn creatable(name: &str) -> CreatableTopic {
    let config = |(key, value): (&'static str, &'static str)| {
        CreatableTopicConfig::default().with_name(key.into()).with_value(Some(value.into()))
    };
    CreatableTopic::default()
        .with_name(StrBytes::from_string(name.to_owned()).into())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs([(ENABLE_KEY, "true"), ("message.timestamp.type", "CreateTime")].map(config).into())
}
