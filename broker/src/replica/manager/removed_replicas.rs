//! Checks with a partition's leader before deleting a replica that was removed while this broker was not running.
//!
//! A reassignment completes only when the new replicas have the records. But if they are then restored from older
//! backups than the metadata, the removed replica may have the only copy.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use metadata::MetadataImage;
use metadata::controller::{LogEnd, SKIPPED_EPOCHS_MIN};
use parking_lot::Mutex;
use tokio::sync::Notify;
use wire::ids::{BrokerId, LeaderEpoch, TopicPartition};

use super::ReplicaManager;
use super::disposition::Disposition;
use super::log_report::log_end;
use crate::replica::leader_offsets::{EpochQuery, epoch_ends};

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The removed replicas, each with its disposition once the leader has answered.
#[derive(Debug, Default)]
pub(super) struct RemovedReplicas {
    checked: Mutex<HashMap<TopicPartition, Option<Disposition>>>,
    added: Notify,
}

/// What to ask a leader about one replica.
struct Question {
    leader_epoch: LeaderEpoch,
    /// Whether the partition has skipped epochs since the removal, as it does after a restore.
    may_be_restored: bool,
    /// `None` if the log is not open.
    end: Option<LogEnd>,
}

type Questions = BTreeMap<TopicPartition, Question>;

impl RemovedReplicas {
    /// What to do with the log. If that is not known yet, the partition is reconciled again when it is.
    pub(super) fn disposition(&self, name: &TopicPartition) -> Option<Disposition> {
        let mut checked = self.checked.lock();
        let known = checked.remove(name).flatten();
        if known.is_none() {
            checked.insert(name.clone(), None);
            self.added.notify_one();
        }
        known
    }
}

impl Question {
    /// `found` is the leader's end offset for the log's last epoch.
    fn disposition(&self, found: LogEnd) -> Disposition {
        let is_copied = self.end.is_some_and(|end| found.epoch == end.epoch && found.offset >= end.offset);
        // Without a restore, what the leader lacks was never committed.
        if is_copied || !self.may_be_restored { Disposition::Delete } else { Disposition::Stray }
    }
}

impl ReplicaManager {
    pub(super) async fn check_removed_replicas(self: Arc<Self>) {
        loop {
            let leaders = self.questions_by_leader();
            join_all(leaders.iter().map(|(leader, questions)| self.ask(*leader, questions))).await;
            if self.removed_replicas.checked.lock().values().all(Option::is_some) {
                self.removed_replicas.added.notified().await;
            } else {
                tokio::time::sleep(INTERVAL).await;
            }
        }
    }

    fn questions_by_leader(&self) -> BTreeMap<BrokerId, Questions> {
        let image = Arc::clone(&self.metadata.borrow().image);
        let mut leaders = BTreeMap::<_, Questions>::new();
        let mut outdated = Vec::new();
        self.removed_replicas.checked.lock().retain(|name, known| {
            let Some((leader, question)) = self.question(&image, name) else {
                outdated.push(name.clone());
                return false;
            };
            if let (Some(leader), None) = (leader, known) {
                leaders.entry(leader).or_default().insert(name.clone(), question);
            }
            true
        });
        outdated.into_iter().for_each(|name| self.reconcile(name));
        leaders
    }

    /// The leader, and what to ask it. `None` if the topic was deleted, or the replica was assigned here again.
    fn question(&self, image: &MetadataImage, name: &TopicPartition) -> Option<(Option<BrokerId>, Question)> {
        let topic = image.topic(name.topic.as_str())?;
        let partition = topic.partitions.get(&name.partition)?;
        let removed_in = image.removals().removed_replica(topic.id, name.partition, self.node_id())?;
        let question = Question {
            leader_epoch: partition.leader_epoch,
            may_be_restored: partition.leader_epoch.0.saturating_sub(removed_in.0) >= SKIPPED_EPOCHS_MIN,
            end: self.logs.get(name).map(|log| log_end(&log)),
        };
        Some((partition.leader, question))
    }

    async fn ask(&self, leader: BrokerId, questions: &Questions) {
        let ends = tokio::time::timeout(TIMEOUT, self.end_offsets(leader, questions)).await;
        let ends = match ends.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(ends) => ends,
            Err(error) => return tracing::debug!(%leader, %error, "cannot check removed replicas; retrying"),
        };
        for (name, end) in ends {
            let Some(question) = questions.get(&name) else { continue };
            let disposition = question.disposition(end);
            if disposition == Disposition::Stray {
                tracing::error!(
                    partition = %name, %leader,
                    "this replica was moved away, but the leader lacks some of its records, as after a restore \
                     from backups of different times"
                );
            }
            self.removed_replicas.checked.lock().insert(name.clone(), Some(disposition));
            self.reconcile(name);
        }
    }

    async fn end_offsets(
        &self,
        leader: BrokerId,
        questions: &Questions,
    ) -> anyhow::Result<BTreeMap<TopicPartition, LogEnd>> {
        let address =
            self.endpoint(leader, &self.config.fetcher.listener).context("it has no such listener")?;
        let queries = Vec::from_iter(questions.iter().map(|(partition, question)| EpochQuery {
            partition,
            current_epoch: question.leader_epoch,
            epoch: question.end.unwrap_or(LogEnd::EMPTY).epoch,
        }));
        let client = self.connector().connect_to(leader, address, "replica-removal").await?;
        Ok(epoch_ends(&client, &queries).await?)
    }
}
