//! Deletes expired remote segments and abandoned uploads. Only the leader runs this cleanup. It deletes an object
//! only if the object's records have been deleted from the log or have another remote copy. It skips uploads from a
//! later leader epoch than its own, because they show that it has been replaced as the leader.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use rand::seq::SliceRandom as _;
use wire::ids::Offset;

use super::RemoteLog;
use super::maintain::Progress;
use crate::catalog::Catalog;
use crate::layout::{Intent, Segment, UploadId};
use crate::manifest::{self, Start};
use crate::store::StagedFile;
use crate::{Mode, RemoteError, Situation};

/// The interval at which the leader looks for uploads that its followers abandoned.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(3600);
/// The delay before a new leader's second scan for abandoned uploads. The second scan is needed because the previous
/// leader may start an upload after the first scan, before it learns that it was replaced.
const SECOND_CLEANUP_DELAY: Duration = Duration::from_secs(10);
/// An upload counts as abandoned once its objects have not grown for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
const DELETIONS_AT_ONCE: usize = 8;
/// The rest of a list of deletions is left to the next round after this many have failed.
const FAILURES_MAX: usize = 2 * DELETIONS_AT_ONCE;

/// Deletes `items`, and returns the first error. After a failure the rest is tried in random order, so that objects
/// that can never be deleted keep no others in the store.
async fn delete_each<T: Copy, F: Future<Output = Result<(), RemoteError>>>(
    mut items: Vec<T>,
    delete: impl Fn(T) -> F,
) -> Result<(), RemoteError> {
    let mut errors = Vec::new();
    items.reverse();
    while !items.is_empty() && errors.len() < FAILURES_MAX {
        let mut deletions = Vec::new();
        for item in items.split_off(items.len().saturating_sub(DELETIONS_AT_ONCE)).into_iter().rev() {
            deletions.push(delete(item));
        }
        let results = join_all(deletions).await;
        if errors.is_empty() && results.iter().any(Result::is_err) {
            items.shuffle(&mut rand::rng());
        }
        errors.extend(results.into_iter().filter_map(Result::err));
    }
    errors.into_iter().next().map_or(Ok(()), Err)
}

impl RemoteLog {
    /// Deletes the segments before the log's start.
    pub(super) async fn delete_expired(&self, situation: &Situation) -> Result<(), RemoteError> {
        let start = self.log.start_offset();
        let expired: Vec<_> =
            self.catalog.read().ending_from(Offset(0)).take_while(|it| it.end <= start).copied().collect();
        if !situation.is_leader {
            expired.iter().for_each(|segment| self.catalog.write().remove(segment));
            return Ok(());
        }
        if !expired.is_empty() && self.catalog.read().recorded_start < Some(start) {
            // Store the new log start offset first, so that other replicas can tell deleted segments from lost ones.
            // That write fails if the store is full, so delete the segments regardless, and retry a failed write once
            // they have freed space.
            let recorded = self.record_start(start).await;
            let deleted = self.delete_segments(expired, situation).await;
            return deleted.and(if recorded.is_ok() { recorded } else { self.record_start(start).await });
        }
        let is_outdated = {
            let catalog = self.catalog.read();
            // A rebuild would bring back the deleted part of a segment.
            catalog.recorded_start < Some(start) && catalog.holding(start.plus(-1)).next().is_some()
        };
        // The next round retries a failed write.
        if is_outdated && let Err(error) = self.record_start(start).await {
            tracing::debug!(partition = %self.log.topic_partition(), %error, "cannot store the log start offset");
        }
        self.delete_segments(expired, situation).await
    }

    /// Lowers the stored start offset to the leader's. It is higher after a restore or an unclean election has undone
    /// a deletion, and a rebuild would then skip the records that are uploaded below it.
    pub(super) async fn undo_recorded_start(&self, situation: &Situation) -> Result<(), RemoteError> {
        let start = self.log.start_offset();
        if situation.is_leader && self.catalog.read().recorded_start > Some(start) {
            self.record_start(start).await?;
        }
        Ok(())
    }

    pub(super) async fn record_start(&self, start: Offset) -> Result<(), RemoteError> {
        let content = manifest::encode(&Start { log_start_offset: start.0 });
        self.tier.store.put_verified(&self.paths.start(), vec![content]).await?;
        self.catalog.write().recorded_start = Some(start);
        Ok(())
    }

    async fn delete_segments(
        &self,
        mut segments: Vec<Segment>,
        situation: &Situation,
    ) -> Result<(), RemoteError> {
        debug_assert!(situation.is_leader, "only the leader deletes remote segments");
        segments.retain(|segment| segment.id.epoch <= situation.leader_epoch);
        delete_each(segments, |segment| self.delete_segment(segment)).await
    }

    /// Deletes a remote segment. The manifest is deleted last, so that an interrupted deletion is found and
    /// retried.
    pub(super) async fn delete_segment(&self, segment: Segment) -> Result<(), RemoteError> {
        self.tier.store.delete_all(&self.paths.data(segment.id)).await?;
        self.tier.store.delete(&self.paths.manifest(&segment)).await?;
        self.catalog.write().remove(&segment);
        Ok(())
    }

    /// Deletes an upload that has no manifest.
    pub(super) async fn discard(&self, intent: Intent) -> Result<(), RemoteError> {
        self.tier.store.delete_all(&self.paths.data(intent.id)).await?;
        self.delete_intent(intent).await
    }

    pub(super) async fn delete_intent(&self, intent: Intent) -> Result<(), RemoteError> {
        self.tier.store.delete(&self.paths.intent(&intent)).await
    }

    async fn intents(&self, situation: &Situation) -> Result<Vec<Intent>, RemoteError> {
        let mut intents =
            self.tier.store.list(&self.paths.intents(), None, |name, _| Intent::parse(name)).await?;
        intents.retain(|intent| intent.id.epoch <= situation.leader_epoch);
        Ok(intents)
    }

    /// Lists the temporary files left by unfinished writes of intents (upload markers) and manifests, each with the
    /// upload that it belongs to. These files must be listed directly, because one can exist for an upload that has
    /// no intent.
    async fn staged_uploads(&self, situation: &Situation) -> Result<Vec<(Intent, StagedFile)>, RemoteError> {
        let mut uploads = Vec::new();
        for file in self.tier.store.list_staged(&self.paths.intents()).await? {
            uploads.extend(Intent::parse(&file.object).map(|intent| (intent, file)));
        }
        for file in self.tier.store.list_staged(&self.paths.manifests()).await? {
            if let Some(Segment { base, end, id, .. }) = Segment::parse(&file.object) {
                uploads.push((Intent { base, end, id }, file));
            }
        }
        uploads.retain(|(intent, _)| intent.id.epoch <= situation.leader_epoch);
        Ok(uploads)
    }

    /// Returns the `uploads` that have made no progress for a while.
    async fn find_idle(
        &self,
        uploads: HashSet<UploadId>,
        progress: &mut Progress,
    ) -> Result<HashSet<UploadId>, RemoteError> {
        progress.unfinished.retain(|id, _| uploads.contains(id));
        let mut idle = HashSet::new();
        for id in uploads {
            let sizes = self.tier.store.list(&self.paths.data(id), None, |_, bytes| Some(bytes)).await?;
            let seen = (sizes.iter().sum(), crate::clock::now());
            let earlier = progress.unfinished.entry(id).or_insert(seen);
            if earlier.0 != seen.0 {
                *earlier = seen;
            } else if seen.1 - earlier.1 >= ABANDONED_AFTER {
                idle.insert(id);
            }
        }
        Ok(idle)
    }

    /// Deletes an abandoned upload. If the uploader was merely slow and has written the manifest meanwhile,
    /// deletes the manifest too.
    async fn discard_abandoned(&self, intent: Intent) -> Result<(), RemoteError> {
        self.discard(intent).await?;
        self.list_from(intent.base).await?;
        let finished = self.catalog.read().ending_from(intent.base).find(|it| it.id == intent.id).copied();
        match finished {
            Some(segment) => self.delete_segment(segment).await,
            None => Ok(()),
        }
    }

    /// Deletes abandoned uploads. An unfinished upload is abandoned if it has stopped growing, and its records have
    /// been deleted from the log or have another remote copy. The second condition is needed because an upload that
    /// looks idle may still finish, and a replica may then delete its local copy of the records.
    pub(super) async fn delete_abandoned(
        &self,
        situation: &Situation,
        progress: &mut Progress,
    ) -> Result<(), RemoteError> {
        if !situation.is_leader || progress.next_cleanup.is_some_and(|at| crate::clock::now() < at) {
            return Ok(());
        }
        let staged = self.staged_uploads(situation).await?;
        let intents = self.intents(situation).await?;
        let is_finished = |intent: &Intent| {
            let catalog = self.catalog.read();
            catalog
                .ending_from(intent.base)
                .take_while(|it| it.end <= intent.end)
                .any(|it| it.id == intent.id)
        };
        let uploads = intents.iter().chain(staged.iter().map(|(intent, _)| intent));
        let unfinished = intents.iter().filter(|intent| !is_finished(intent)).map(|intent| intent.id);
        let unfinished = unfinished.chain(staged.iter().map(|(intent, _)| intent.id)).collect();
        let idle = self.find_idle(unfinished, progress).await?;
        if let Some(first) = uploads.map(|intent| intent.base).min() {
            self.list_from(first).await?;
        }

        let history = self.log.history();
        let is_abandoned = |intent: &Intent| {
            idle.contains(&intent.id)
                && self.catalog.read().copied_end(intent.base.max(history.start), &history) >= intent.end
        };
        let mut is_clean = true;

        // Delete the temporary files of unfinished writes before the uploads' data. Otherwise a slow uploader could
        // still rename its temporary manifest into place, and so publish a segment whose data is gone.
        let mut deleted = Ok(());
        let mut still_staged = HashSet::new();
        for (intent, file) in staged {
            if !is_abandoned(&intent) {
                is_clean = false;
            } else if let Err(error) = self.tier.store.delete_staged(file).await {
                still_staged.insert(intent.id);
                deleted = deleted.and(Err(error));
            }
        }
        let mut finished = Vec::new();
        let mut abandoned = Vec::new();
        for intent in intents {
            if is_finished(&intent) {
                finished.push(intent);
            } else if is_abandoned(&intent) && !still_staged.contains(&intent.id) {
                abandoned.push(intent);
            } else {
                is_clean = false;
            }
        }
        deleted = deleted.and(delete_each(finished, |intent| self.delete_intent(intent)).await);
        deleted = deleted.and(delete_each(abandoned, |intent| self.discard_abandoned(intent)).await);
        // Delete the temporary files left by interrupted writes of the `start` object, which holds the log start
        // offset. Skip this while the object does not exist: any replica that uploads then tries to create it, so a
        // temporary file may belong to a follower's write in progress.
        if self.catalog.read().recorded_start.is_some() {
            deleted = deleted.and(self.tier.store.delete_staged_of(&self.paths.start()).await);
        }
        deleted?;

        if is_clean {
            let is_first =
                progress.cleaned_in.replace(situation.leader_epoch) != Some(situation.leader_epoch);
            let delay = if is_first { SECOND_CLEANUP_DELAY } else { CLEANUP_INTERVAL };
            progress.next_cleanup = Some(crate::clock::now() + delay);
        }
        Ok(())
    }

    /// Deletes all remote records, as `remote.log.delete.on.disable` asks.
    pub(super) async fn disable(
        &self,
        situation: &Situation,
        progress: &mut Progress,
    ) -> Result<(), RemoteError> {
        if situation.is_leader {
            self.expire(Mode::Delete).await;
        }
        if self.log.start_offset() < self.log.local_start_offset() {
            return Ok(());
        }
        if situation.is_leader && !progress.is_emptied {
            let listed =
                self.tier.store.list(&self.paths.manifests(), None, |name, _| Segment::parse(name)).await?;
            if !listed.is_empty() {
                // Store the log start offset first, so that other replicas do not report the deleted segments as
                // lost.
                self.record_start(self.log.start_offset()).await?;
            }
            let deleted = self.delete_segments(listed, situation).await;
            for (_, file) in self.staged_uploads(situation).await? {
                self.tier.store.delete_staged(file).await?;
            }
            let intents = self.intents(situation).await?;
            deleted.and(delete_each(intents, |intent| self.discard(intent)).await)?;
            self.tier.store.delete_staged_of(&self.paths.start()).await?;
            progress.is_emptied = true;
        }
        self.is_listed.store(false, Ordering::Release);
        *self.catalog.write() = Catalog::default();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn undeletable_items_keep_no_others_and_cost_a_round_few_requests() {
        for locked in [0, 1, DELETIONS_AT_ONCE, 100] {
            let left = Mutex::new(Vec::from_iter(0..200));
            while left.lock().len() > locked {
                let failures = Mutex::new(0);
                let delete = |item: usize| {
                    if item < locked {
                        *failures.lock() += 1;
                        return std::future::ready(Err(RemoteError::Truncated));
                    }
                    left.lock().retain(|other| *other != item);
                    std::future::ready(Ok(()))
                };
                let items = left.lock().clone();
                assert_eq!(delete_each(items, delete).await.is_ok(), locked == 0);
                assert!(*failures.lock() < FAILURES_MAX + DELETIONS_AT_ONCE);
            }
        }
    }
}
