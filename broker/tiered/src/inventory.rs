//! Inspects a partition in remote storage without a local log, for recovery after all disks are lost.

use std::cmp::Reverse;
use std::ops::Range;

use storage::History;
use wire::ids::{LeaderEpoch, Offset, TopicId};

use crate::catalog::Catalog;
use crate::layout::{Paths, Segment, topic_path};
use crate::manifest::{self, Start};
use crate::{RemoteError, Tier};

/// A partition's records in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredPartition {
    /// The topic's name when its last segment was copied.
    pub topic: String,
    /// The offsets and leader epochs of a log that consists of only the remote records.
    pub history: History,
    /// The offset ranges that the remote segments cover. There is more than one range only if segments were lost.
    pub offsets: Vec<Range<Offset>>,
    /// The highest leader epoch of any record or upload.
    pub last_epoch: LeaderEpoch,
}

impl Tier {
    /// Lists the partitions of a topic that have objects in the store, in ascending order.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn partitions(&self, topic_id: TopicId) -> Result<Vec<i32>, RemoteError> {
        let names = self.store.list_directories(&topic_path(topic_id)).await?;
        let mut partitions: Vec<i32> = names.iter().filter_map(|name| name.parse().ok()).collect();
        partitions.retain(|partition| *partition >= 0);
        partitions.sort_unstable();
        Ok(partitions)
    }

    /// Whether any remote segment of a partition, of any history, has a record at `offset` or later. This takes one
    /// request.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn reaches(
        &self,
        topic_id: TopicId,
        partition: i32,
        offset: Offset,
    ) -> Result<bool, RemoteError> {
        let paths = Paths::new(topic_id, partition);
        let after = paths.before_manifests(offset.plus(1));
        Ok(!self
            .store
            .list(&paths.manifests(), Some(&after), |name, _| Segment::parse(name))
            .await?
            .is_empty())
    }

    /// Describes a partition's remote log, following the history of the segment with the highest leader epoch.
    /// Returns `None` if the partition has no remote segments.
    ///
    /// # Errors
    /// When the store fails, or has segments but no intact manifest.
    pub async fn inspect(
        &self,
        topic_id: TopicId,
        partition: i32,
    ) -> Result<Option<StoredPartition>, RemoteError> {
        let paths = Paths::new(topic_id, partition);
        let mut segments = self.store.list(&paths.manifests(), None, |name, _| Segment::parse(name)).await?;
        segments.sort_by_key(|segment| Reverse((segment.last_epoch, segment.end, segment.id.epoch)));
        let Some((topic, mut history)) = self.latest_history(&paths, &segments).await? else {
            return Ok(None);
        };
        history.start = match self.store.get(&paths.start(), None).await {
            Ok(content) => Offset(manifest::decode::<Start>(&content).map_or(0, |it| it.log_start_offset)),
            Err(RemoteError::Missing(_)) => Offset(0),
            Err(error) => return Err(error),
        };
        let first_epoch_start = history.epochs.first().map(|(_, start)| *start);
        history.start = history.start.max(first_epoch_start.unwrap_or_default()).min(history.end);

        let mut catalog = Catalog::default();
        segments.iter().for_each(|segment| catalog.insert(*segment));
        for segment in catalog.doubtful(&history) {
            match self.download_manifest(&paths, &segment).await {
                Ok(manifest) => catalog.set_epochs(&segment, manifest.epochs()),
                Err(error) if error.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        let mut offsets: Vec<Range<Offset>> = Vec::new();
        for span in catalog.spans(history.start, &history) {
            match offsets.last_mut() {
                Some(last) if last.end == span.offsets.start => last.end = span.offsets.end,
                _ => offsets.push(span.offsets),
            }
        }
        history.start = offsets.first().map_or(history.end, |first| first.start);

        let last_epoch = segments.iter().map(|segment| segment.last_epoch.max(segment.id.epoch)).max();
        Ok(Some(StoredPartition { topic, history, offsets, last_epoch: last_epoch.unwrap_or_default() }))
    }

    /// Reads the topic name and leader epoch history from the first of `segments` that has an intact manifest.
    async fn latest_history(
        &self,
        paths: &Paths,
        segments: &[Segment],
    ) -> Result<Option<(String, History)>, RemoteError> {
        let mut loss = None;
        for segment in segments {
            match self.download_manifest(paths, segment).await {
                Ok(manifest) => {
                    let end = segment.end;
                    let history =
                        History { start: Offset(0), local_start: end, end, epochs: manifest.epochs() };
                    return Ok(Some((manifest.topic.clone(), history)));
                }
                Err(error) if error.is_loss() => loss = Some(error),
                Err(error) => return Err(error),
            }
        }
        loss.map_or(Ok(None), Err)
    }
}
