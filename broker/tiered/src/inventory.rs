//! Inspects a partition in remote storage without a local log, for recovery after all disks are lost.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use storage::History;
use wire::ids::{LeaderEpoch, Offset, TopicId};

use crate::catalog::Catalog;
use crate::layout::{Paths, Segment, topic_path};
use crate::manifest::{self, Manifest, Start};
use crate::{RemoteError, Tier};

/// A partition's records in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredPartition {
    /// The topic's name when its last segment was copied. Empty if the partition has no segment left.
    pub topic: String,
    /// The offsets and leader epochs of a log that consists of only the remote records.
    pub history: History,
    /// The offset ranges that the remote segments cover. There is more than one range only if segments were lost.
    pub offsets: Vec<Range<Offset>>,
    /// The highest leader epoch of any record or upload.
    pub last_epoch: LeaderEpoch,
}

/// All that the store says about a partition.
#[derive(Debug)]
pub(crate) struct Inventory {
    pub(crate) stored: StoredPartition,
    pub(crate) catalog: Catalog,
    /// The records before this offset were deleted on purpose. Any others before the history's start are lost.
    pub(crate) deleted_end: Offset,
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

    /// Whether a partition's remote log, of any history, has or had a record at `offset` or later. This reads no
    /// manifest.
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
        let later = self.store.list(&paths.manifests(), Some(&after), |name, _| Segment::parse(name)).await?;
        Ok(!later.is_empty() || self.read_start(&paths).await? > Some(offset))
    }

    /// Describes a partition's remote log, following the history of the segment with the highest leader epoch.
    /// Returns `None` if the store has neither a segment of the partition nor a start offset above 0.
    ///
    /// # Errors
    /// When the store fails, or has segments but no intact manifest.
    pub async fn inspect(
        &self,
        topic_id: TopicId,
        partition: i32,
    ) -> Result<Option<StoredPartition>, RemoteError> {
        let inventory = self.inventory(&Paths::new(topic_id, partition)).await?;
        Ok(inventory.map(|inventory| inventory.stored))
    }

    /// Reads the log start offset from the store's `start` object; `None` if the object is missing or corrupt.
    pub(crate) async fn read_start(&self, paths: &Paths) -> Result<Option<Offset>, RemoteError> {
        match self.store.get(&paths.start(), None).await {
            Ok(content) => Ok(manifest::decode::<Start>(&content).ok().map(|it| Offset(it.log_start_offset))),
            Err(RemoteError::Missing(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn inventory(&self, paths: &Paths) -> Result<Option<Inventory>, RemoteError> {
        let mut segments = self.store.list(&paths.manifests(), None, |name, _| Segment::parse(name)).await?;
        segments.sort_by_key(|segment| Reverse((segment.last_epoch, segment.end, segment.id.epoch)));
        let recorded_start = self.read_start(paths).await?.unwrap_or(Offset(0));
        let (topic, mut history) = match self.latest_history(paths, &segments, recorded_start).await? {
            Some(latest) => latest,
            None if recorded_start > Offset(0) => (String::new(), History::default()),
            None => return Ok(None),
        };
        // The offsets of deleted records stay used, even if no segment reaches them.
        history.end = history.end.max(recorded_start);
        history.local_start = history.end;
        let first_epoch_start = history.epochs.first().map_or(Offset(0), |(_, start)| *start);
        let deleted_end = recorded_start.max(first_epoch_start).min(history.end);
        history.start = deleted_end;

        let mut catalog = Catalog::default();
        segments.iter().for_each(|segment| catalog.insert(*segment));
        self.load_doubtful_epochs(paths, &mut catalog, &history).await?;
        let mut offsets: Vec<Range<Offset>> = Vec::new();
        for span in catalog.spans(history.start, &history) {
            match offsets.last_mut() {
                Some(last) if last.end == span.offsets.start => last.end = span.offsets.end,
                _ => offsets.push(span.offsets),
            }
        }
        history.start = offsets.first().map_or(history.end, |first| first.start);

        let last_epoch = segments.iter().map(|segment| segment.last_epoch.max(segment.id.epoch)).max();
        let stored = StoredPartition { topic, history, offsets, last_epoch: last_epoch.unwrap_or_default() };
        Ok(Some(Inventory { stored, catalog, deleted_end }))
    }

    /// Reads the leader epochs of the segments that may match `history` only in part.
    pub(crate) async fn load_doubtful_epochs(
        &self,
        paths: &Paths,
        catalog: &mut Catalog,
        history: &History,
    ) -> Result<(), RemoteError> {
        for segment in catalog.doubtful(history) {
            match self.download_manifest(paths, &segment).await {
                Ok(manifest) => catalog.set_epochs(&segment, manifest.epochs()),
                Err(error) if error.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads the topic name and leader epoch history from the first of `segments` that has an intact manifest.
    async fn latest_history(
        &self,
        paths: &Paths,
        segments: &[Segment],
        start: Offset,
    ) -> Result<Option<(String, History)>, RemoteError> {
        let Some((latest, manifest)) = self.first_intact(paths, segments).await? else { return Ok(None) };
        let mut epochs = manifest.epochs();

        // A manifest's epochs begin at the log start offset of its time. If a restore has undone a trim since, a later
        // leader has uploaded the earlier records again, with their epochs.
        let known_from = epochs.first().map_or(start, |(_, known_from)| *known_from);
        if start < known_from {
            let mut again = segments.to_vec();
            again.retain(|segment| segment.base < known_from && segment.id.epoch > latest.id.epoch);
            match self.first_intact(paths, &again).await {
                Ok(Some((_, earlier))) => {
                    let earlier = earlier.epochs().into_iter().filter(|(_, first)| *first < known_from);
                    epochs = earlier.chain(epochs).collect();
                }
                Err(error) if !error.is_loss() => return Err(error),
                _ => {}
            }
        }
        let history = History { start, local_start: latest.end, end: latest.end, epochs };
        Ok(Some((manifest.topic.clone(), history)))
    }

    /// The first of `segments` that has an intact manifest. Fails if there are segments, but no such one.
    async fn first_intact(
        &self,
        paths: &Paths,
        segments: &[Segment],
    ) -> Result<Option<(Segment, Arc<Manifest>)>, RemoteError> {
        let mut loss = None;
        for segment in segments {
            match self.download_manifest(paths, segment).await {
                Ok(manifest) => return Ok(Some((*segment, manifest))),
                Err(error) if error.is_loss() => loss = Some(error),
                Err(error) => return Err(error),
            }
        }
        loss.map_or(Ok(None), Err)
    }
}
