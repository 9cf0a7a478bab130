//! Keeps the replicas offline for which the broker has no memory, until others are deleted or moved away.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use wire::ids::{DirectoryId, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use super::reconcile::RETRY_DELAY;
use crate::memory::BUDGET;

/// The replicas that wait for memory.
#[derive(Debug, Default)]
pub(super) struct ExcessReplicas {
    waiting: Mutex<BTreeSet<TopicPartition>>,
    added: Notify,
}

impl ExcessReplicas {
    /// Call this before a partition is reconciled. It may have been deleted.
    pub(super) fn forget(&self, name: &TopicPartition) {
        self.waiting.lock().remove(name);
    }
}

impl ReplicaManager {
    /// Whether the replica's log is open, or may be created. If not, it is reconciled again when that changes.
    pub(super) fn has_memory_for(&self, id: &TopicIdPartition, assigned: Option<DirectoryId>) -> bool {
        let name = &id.topic_partition;
        let fits = if self.logs.contains(name) {
            !self.logs.is_waiting_for_room(name)
        } else {
            name.topic.is_internal() || self.logs.room_for_logs() > 0
        };
        if fits {
            return true;
        }
        self.excess_replicas.waiting.lock().insert(name.clone());
        self.excess_replicas.added.notify_one();
        self.report_offline(id, assigned);
        false
    }

    pub(super) async fn start_excess_replicas(self: Arc<Self>) {
        loop {
            self.excess_replicas.added.notified().await;
            tokio::time::sleep(RETRY_DELAY).await;
            if let Some(problem) = self.lack_of_memory() {
                tracing::error!("{problem}");
            }
            while self.reconcile_fitting() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Reconciles the replicas that fit now, and returns whether any still wait.
    fn reconcile_fitting(&self) -> bool {
        let waiting = Vec::from_iter(self.excess_replicas.waiting.lock().iter().cloned());
        let mut room = self.logs.room_for_logs();
        for name in &waiting {
            if self.logs.contains(name) {
                // The log manager opens those that exist.
                if !self.logs.is_waiting_for_room(name) {
                    self.reconcile(name.clone());
                }
            } else if room > 0 {
                room -= 1;
                self.reconcile(name.clone());
            }
        }
        !waiting.is_empty()
    }

    pub(super) fn lack_of_memory(&self) -> Option<String> {
        let waiting = self.excess_replicas.waiting.lock();
        Some(format!(
            "broker {} has memory for {} replicas, so others are offline, such as {} ({} in all); delete topics, or \
             give it more memory",
            self.node_id(),
            BUDGET.open_logs_max(),
            waiting.first()?,
            waiting.len(),
        ))
    }
}
