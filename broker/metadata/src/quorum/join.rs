//! Opens a member's files and, if they are blank or damaged, bootstraps a quorum or rejoins the existing one.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::{Instant, sleep};

use super::divergence::Divergence;
use super::format::encode;
use super::format::records::{LogId, StoredVote};
use super::inspect::Inspection;
use super::instance::Instance;
use super::join_plan::Poll;
use super::journal::VOTE_BYTES;
use super::slots::Slots;
use super::supervisor::{REPORT_INTERVAL, Supervisor};
use super::{Disk, RECOVERY_ADVICE, SlotError, StartError, StorageState, Transport, Voter};

pub(super) enum Opened {
    Running(Arc<Instance>),
    /// The leader contradicts the member's files, which must be replaced.
    Diverged(Divergence),
    /// The member has a snapshot imported from Kafka, and must first check that the other voters imported the same
    /// one.
    Imported {
        last: LogId,
        members: BTreeMap<u64, Voter>,
    },
    /// The member has no usable Raft state, and must query the other controllers before it joins.
    Stateless {
        /// Describes how the member is known to have lost its state; `None` if it may be a new member.
        loss: Option<String>,
        /// The last known members.
        members: BTreeMap<u64, Voter>,
    },
}

impl<T: Transport> Supervisor<T> {
    /// Opens the Raft state files. If this member was the leader, it resumes leading only if `keeps_leadership` is
    /// set, and must otherwise win a new election. Pass `false` at process start: the files may have been restored
    /// from a backup, and a leader that resumed its old term would write new entries under log ids that it had
    /// already used.
    pub(super) async fn open(&self, keeps_leadership: bool) -> Result<Opened, StartError> {
        let mut found = self.inspect().await?;
        if let Some(stored) = found.vote.as_mut().filter(|stored| stored.vote.voted_for == Some(self.id())) {
            stored.vote.elected &= keeps_leadership;
        }

        let members = Some(found.members()).filter(|members| !members.is_empty());
        let members = members.unwrap_or_else(|| self.initial_voters.clone());
        let is_alone = members.keys().all(|id| *id == self.id()) && self.options.bootstrap_servers.is_empty();

        if let Some(loss) = self.loss(&found) {
            if is_alone {
                return Err(StartError::Lost(loss));
            }
            tracing::error!("{loss}; repairing the metadata from the other controllers");
            self.member.storage.send_replace(StorageState::Repairing);
            return Ok(Opened::Stateless { loss: Some(loss), members });
        }
        found.harmless.iter().for_each(|problem| tracing::warn!("{problem}"));

        if let Some(last) = found.unconfirmed_import().filter(|_| members.len() > 1) {
            self.member.storage.send_replace(StorageState::Bootstrapping);
            return Ok(Opened::Imported { last, members });
        }
        if !found.is_blank() || !self.initial_voters.contains_key(&self.id()) {
            return self.start_instance(found).await.map(Opened::Running);
        }
        if is_alone {
            return self.bootstrap(found).await.map(Opened::Running);
        }

        // Preallocate the Raft files now, because the disk may be full by the time the other voters respond.
        self.load(found).await?;
        self.member.storage.send_replace(StorageState::Bootstrapping);
        Ok(Opened::Stateless { loss: None, members })
    }

    fn loss(&self, found: &Inspection) -> Option<String> {
        if !found.damage.is_empty() {
            return Some(found.damage.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "));
        }
        let evidence = self.options.prior_state.as_ref().filter(|_| found.is_blank())?;
        Some(format!("{} holds no metadata although {evidence}", self.member.disk.path("").display()))
    }

    /// Returns a running Raft instance. If the member has no usable Raft state, this first polls the other
    /// controllers until it is safe to join the quorum.
    pub(super) async fn join(&self, opened: Opened) -> Result<Arc<Instance>, StartError> {
        let mut import = None;
        let (loss, mut members) = match opened {
            Opened::Running(instance) => return Ok(instance),
            Opened::Diverged(divergence) => return self.replace_diverged(divergence).await,
            Opened::Imported { last, mut members } => match self.confirm_import(last, &mut members).await? {
                Some(instance) => return Ok(instance),
                None => {
                    import = Some(last);
                    (Some("the quorum has started without this controller".to_owned()), members)
                }
            },
            Opened::Stateless { loss, members } => (loss, members),
        };

        let presumed_voters = members.keys().copied().collect();
        let since = Instant::now();
        let mut reported = Instant::now();
        let mut may_be_new = loss.is_none();
        loop {
            let old_requests_expired = since.elapsed() > self.rpc_timeout();
            let poll = self.poll(&mut members).await;
            may_be_new &= !poll.shows_history();

            if may_be_new
                && poll.permits_bootstrap(&presumed_voters, self.options.first_producer_id.is_some())
            {
                return self.bootstrap(self.inspect().await?).await;
            }
            let as_importer = || poll.late_import_vote(import.filter(|_| old_requests_expired)?);
            if let Some(vote) = poll.rejoin_vote(&presumed_voters, old_requests_expired).or_else(as_importer)
            {
                return self.rejoin(vote).await;
            }

            if !may_be_new {
                self.member.storage.send_replace(StorageState::Repairing);
            }
            if reported.elapsed() > REPORT_INTERVAL {
                reported = Instant::now();
                report_wait(&poll, loss.as_deref(), may_be_new);
            }
            sleep(self.member.config.heartbeat).await;
        }
    }

    async fn bootstrap(&self, found: Inspection) -> Result<Arc<Instance>, StartError> {
        let instance = self.start_instance(found).await?;
        // Ignore the error: initialization fails if this member has already voted, and it then learns the voter
        // set from the leader's log.
        let _ = instance.raft.initialize(self.initial_voters.clone()).await;
        Ok(instance)
    }

    /// Discards this member's Raft state, which contradicts the leader's, and restarts Raft to copy the leader's log.
    /// The old files are backed up first, because they may hold the only copy of some entries. If the backup fails,
    /// nothing is changed.
    async fn replace_diverged(&self, divergence: Divergence) -> Result<Arc<Instance>, StartError> {
        self.member.storage.send_replace(StorageState::Repairing);
        tracing::error!("{divergence}; the controllers were restored from backups of different times");
        let copy = self
            .on_disk(|disk, _| disk.back_up().map_err(|error| SlotError::new("copy", disk.path(""), error)));
        if let Some(copy) = copy.await? {
            tracing::warn!(copy = %copy.display(), "kept a copy of the metadata files that the leader's will replace");
        }

        let stored = self.inspect().await?.vote;
        let instance = self.rejoin(divergence.rejoin_vote(self.id(), stored)).await?;
        // Reset the applied index that is saved in the checkpoint file. The old index may lie beyond the end of the
        // leader's log, and the next start would then conclude that log entries were lost.
        self.member.applied_index.send_replace(Some(0));
        Ok(instance)
    }

    async fn rejoin(&self, vote: StoredVote) -> Result<Arc<Instance>, StartError> {
        let found = self.inspect().await?;
        self.on_disk(move |disk, file_bytes| reset(disk, file_bytes, &found, vote)).await?;
        self.member.applied_index.send_replace(None);
        tracing::info!(
            term = vote.vote.term,
            up_to = vote.floor.map(|floor| floor.index),
            "fetching the metadata log from the quorum"
        );
        self.start_instance(self.inspect().await?).await
    }
}

/// Clears the log and snapshot files in place and stores `vote`. The caller must have confirmed that the other
/// voters hold all committed entries.
fn reset(disk: &dyn Disk, file_bytes: u64, found: &Inspection, vote: StoredVote) -> Result<(), SlotError> {
    if !found.damage.is_empty() {
        match disk.back_up() {
            Ok(Some(copy)) => {
                tracing::warn!(copy = %copy.display(), "kept a copy of the damaged metadata files")
            }
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "cannot keep a copy of the damaged metadata files"),
        }
    }
    // Write the vote before clearing the log. The vote's `floor` stops this voter from electing a candidate that
    // lacks the discarded entries. In the other order, a crash in between could leave a valid but empty log without
    // that protection.
    Slots::reset(disk, &found.vote_files, VOTE_BYTES, &encode(&vote))?;
    Slots::reset(disk, &found.log_files, file_bytes, &encode(&None::<LogId>))?;
    Slots::reset(disk, &found.snapshot_files, file_bytes, &[])
}

fn report_wait(poll: &Poll, loss: Option<&str>, may_be_new: bool) {
    if may_be_new && !poll.responses.iter().any(|status| status.is_repairing) {
        tracing::warn!("waiting for a majority of the initial controllers");
        return;
    }
    let loss = loss.unwrap_or("this controller has no metadata although the cluster is not new");
    tracing::error!(intact = ?poll.intact_ids(), "{loss}, and too few intact controllers respond to repair it. {RECOVERY_ADVICE}");
}
