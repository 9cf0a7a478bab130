//! Periodically probes the remote store, and deletes the remote objects of deleted topics.

use metadata::MetadataImage;
use tiered::RemoteError;
use tokio::sync::watch;
use wire::ids::{BrokerId, TopicId};

use super::{RETRY, Tiering};
use crate::lifecycle::Metadata;

impl Tiering {
    pub(super) async fn keep_store(&self, me: BrokerId, metadata: &watch::Receiver<Metadata>) {
        for round in 0..=u128::MAX {
            // Continue even if the probe fails: the store reports its own failures, and a full store still accepts
            // deletes.
            let probed = self.tier().probe(me).await;
            let image = metadata.borrow().image.clone();
            let result = self.delete_topics(&image, me, round).await.and(probed);
            tokio::time::sleep(if result.is_ok() { self.interval } else { self.interval.min(RETRY) }).await;
        }
    }

    /// Deletes the remote objects of topics whose deletion was recorded. A topic that is merely absent from the
    /// metadata is left alone.
    async fn delete_topics(
        &self,
        image: &MetadataImage,
        me: BrokerId,
        round: u128,
    ) -> Result<(), RemoteError> {
        let mut result = Ok(());
        for topic_id in self.tier().topics().await? {
            if let Some(topic) = image.removals().deleted_topic(topic_id)
                && image.topic_by_id(topic_id).is_none()
                && deleter(image, topic_id, round) == Some(me)
            {
                match self.tier().delete_topic(topic_id).await {
                    Ok(()) => {
                        tracing::info!(%topic, %topic_id, "deleted the remote records of a deleted topic")
                    }
                    Err(error) => result = result.and(Err(error)),
                }
            }
        }
        result
    }
}

/// The broker that deletes a topic's remote objects in this round. The choice rotates, in case a broker cannot
/// reach the store.
fn deleter(image: &MetadataImage, topic_id: TopicId, round: u128) -> Option<BrokerId> {
    let active: Vec<_> =
        image.brokers().filter(|broker| broker.is_active()).map(|broker| broker.id).collect();
    let turn = topic_id.0.as_u128().wrapping_add(round).checked_rem(active.len() as u128)?;
    active.get(turn as usize).copied()
}
