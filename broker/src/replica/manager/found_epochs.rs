//! Asks the controller to move a partition's leader epoch past one that was found in a log or in remote storage.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::controller::FoundEpoch;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use wire::ids::{LeaderEpoch, TopicId, TopicIdPartition};

use super::ReplicaManager;
use crate::lifecycle::placed::Placed;
use crate::lifecycle::{BrokerStatus, Controllers};
use crate::network::Backoff;

/// The epochs that are ahead of the metadata, by partition.
#[derive(Debug, Default)]
pub(super) struct FoundEpochs {
    ahead: Mutex<BTreeMap<(TopicId, i32), LeaderEpoch>>,
    added: Notify,
}

impl ReplicaManager {
    /// Reports `epoch` to the controller until the partition's leader epoch has reached it. Returns whether it is
    /// news.
    pub(crate) fn report_epoch(&self, id: &TopicIdPartition, epoch: LeaderEpoch) -> bool {
        let mut ahead = self.found_epochs.ahead.lock();
        let known = ahead.entry((id.topic_id, id.topic_partition.partition)).or_insert(LeaderEpoch::NONE);
        let is_new = *known < epoch;
        if is_new {
            *known = epoch;
            self.found_epochs.added.notify_one();
        }
        is_new
    }

    pub(super) async fn send_found_epochs(
        self: Arc<Self>,
        controllers: Arc<Controllers>,
        broker_status: watch::Receiver<BrokerStatus>,
    ) {
        let mut backoff = Backoff::default();
        loop {
            let found = self.still_ahead();
            if found.is_empty() {
                backoff.reset();
                self.found_epochs.added.notified().await;
                continue;
            }
            let broker_epoch = broker_status.borrow().epoch;
            if let Some(broker_epoch) = broker_epoch
                && let Err(error) =
                    controllers.call(FoundEpoch::request(self.node_id(), broker_epoch, found)).await
            {
                tracing::debug!(%error, "cannot report leader epochs to the controller; retrying");
            }
            // Only the metadata shows success: other controllers accept the request and ignore it.
            backoff.wait().await;
        }
    }

    fn still_ahead(&self) -> Vec<FoundEpoch> {
        let image = Arc::clone(&self.metadata.borrow().image);
        let mut ahead = self.found_epochs.ahead.lock();
        ahead.retain(|(topic, index), epoch| {
            let partition = image.partition(*topic, *index);
            partition.is_some_and(|it| it.leader_epoch < *epoch && it.replicas.contains(&self.node_id()))
        });
        let first = ahead.iter().take(Placed::REQUEST_MAX);
        first.map(|((topic, index), epoch)| FoundEpoch::new(*topic, *index, *epoch)).collect()
    }
}
