//! Lists a partition's remote segments, and restores the local log's start offset and leader epochs from them.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use storage::History;
use wire::ids::{LeaderEpoch, Offset};

use super::RemoteLog;
use crate::RemoteError;
use crate::layout::Segment;

impl RemoteLog {
    /// Lists the partition's segments, unless that was done once already.
    pub(super) async fn ensure_listed(&self) -> Result<(), RemoteError> {
        if self.is_listed() { Ok(()) } else { self.list_all(Duration::MAX).await }
    }

    /// Lists all segments, unless the last such listing is younger than `age_max`.
    pub(super) async fn list_all(&self, age_max: Duration) -> Result<(), RemoteError> {
        let mut listed_at = self.listed_at.lock().await;
        if self.is_listed() && listed_at.is_some_and(|at| crate::clock::now() - at < age_max) {
            return Ok(());
        }
        let began = Instant::now();
        // Known segments that are missing from the listing are dropped from the catalog as deleted. Collect the known
        // segments before listing, so that a segment whose upload finishes during the listing is not dropped.
        let mut vanished: BTreeSet<Segment> = self.catalog.read().ending_from(Offset(0)).copied().collect();
        let listed =
            self.tier.store.list(&self.paths.manifests(), None, |name, _| Segment::parse(name)).await?;
        let recorded_start = self.tier.read_start(&self.paths).await?;
        let history = self.log.history();
        if listed.is_empty() && recorded_start.is_none() && history.start < history.local_start {
            self.is_listed.store(false, Ordering::Release);
            return Err(RemoteError::WrongStore(history.local_start));
        }
        {
            let mut catalog = self.catalog.write();
            for segment in &listed {
                vanished.remove(segment);
                catalog.insert(*segment);
            }
            vanished.iter().for_each(|segment| catalog.remove(segment));
            catalog.recorded_start = recorded_start;
        }
        self.restore_epochs().await?;
        self.resolve_doubtful().await?;
        self.check_remote_records().await?;
        *listed_at = Some(crate::clock::now());
        if !self.is_listed.swap(true, Ordering::AcqRel) && !listed.is_empty() {
            let partition = self.log.topic_partition();
            let segments = listed.len();
            tracing::info!(%partition, segments, took = ?began.elapsed(), "listed the remote segments");
        }
        Ok(())
    }

    /// Lists the remote segments that end at `end` or later, and adds them to the catalog.
    pub(super) async fn list_from(&self, end: Offset) -> Result<(), RemoteError> {
        let directory = self.paths.manifests();
        let after = self.paths.before_manifests(end);
        let listed = self.tier.store.list(&directory, Some(&after), |name, _| Segment::parse(name)).await?;
        listed.into_iter().for_each(|segment| self.catalog.write().insert(segment));
        self.resolve_doubtful().await
    }

    /// Reads the leader epochs of the remote segments that may partly diverge from the local log.
    async fn resolve_doubtful(&self) -> Result<(), RemoteError> {
        let doubtful = self.catalog.read().doubtful(&self.log.history());
        for segment in doubtful {
            match self.manifest(&segment).await {
                Ok(manifest) => self.catalog.write().set_epochs(&segment, manifest.epochs()),
                // Without a readable manifest, the segment's epochs stay unknown and it does not count as a valid
                // copy.
                Err(error) if error.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Restores the leader epochs of the remote records from a segment's manifest, if they are missing from
    /// `leader-epoch-checkpoint`.
    async fn restore_epochs(&self) -> Result<(), RemoteError> {
        let history = self.log.history();
        let known_from = history.epochs.first().map_or(history.end, |(_, start)| *start);
        if history.start >= history.local_start.min(known_from) {
            return Ok(());
        }
        let own = history.epoch_at(known_from);
        let fits = |epoch| own == LeaderEpoch::NONE || epoch <= own;
        // If the last manifests are lost, go back to an earlier one. Without epochs, no segment would count as a copy.
        let mut later = Vec::new();
        let mut end = known_from;
        while end > history.start {
            let mut candidates: Vec<_> = self.catalog.read().holding(end.plus(-1)).copied().collect();
            // Prefer the segment that was uploaded in the latest leader epoch.
            candidates.sort_by_key(|segment| std::cmp::Reverse(segment.id.epoch));
            for segment in &candidates {
                let epochs = match self.manifest(segment).await {
                    Err(error) if error.is_loss() => continue,
                    manifest => manifest?.epochs(),
                };
                let mut theirs = History { epochs, ..History::default() };
                if fits(theirs.epoch_at(end.plus(-1))) {
                    theirs.epochs.retain(|(_, start)| *start < end);
                    theirs.epochs.extend(later.into_iter().rev());
                    return Ok(self.log.prepend_epochs(theirs.epochs).await?);
                }
            }
            let catalog = self.catalog.read();
            let Some(earlier) = catalog.ending_from(history.start).rfind(|it| it.end < end) else { break };
            end = earlier.end;
            // A segment's name has its last epoch.
            later.extend(candidates.iter().map(|it| (it.last_epoch, end)).find(|(epoch, _)| fits(*epoch)));
        }
        Ok(())
    }

    /// Advances the log start offset past records that remote storage marks as deleted, since a crash may have lost
    /// the local update. Then reports data loss if any remaining offset is neither local nor in remote storage.
    async fn check_remote_records(&self) -> Result<(), RemoteError> {
        let history = self.log.history();
        let (start, copied_end) = {
            let catalog = self.catalog.read();
            let first = catalog.spans(history.start, &history).next();
            let first = first.map_or(history.local_start, |span| span.offsets.start.min(history.local_start));
            let start = catalog.recorded_start.map_or(history.start, |it| it.min(first).max(history.start));
            (start, catalog.copied_end(start, &history))
        };
        if start > history.start {
            self.log.set_start_offset(start).await?;
        }
        if copied_end < history.local_start {
            self.note_loss(copied_end, &RemoteError::Gap(copied_end));
        } else {
            self.loss.lock().take_if(|(_, error)| matches!(error, RemoteError::Gap(_)));
        }
        Ok(())
    }
}
