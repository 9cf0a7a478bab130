//! Unclean recovery (KIP-966): when no replica is known to have all committed records, the controller elects the
//! longest log that contains the best of the replicas that last had them all.
//!
//! Raft's rule, the highest last epoch, is not safe on its own. A leader here commits the records of earlier epochs
//! without writing one of its own, so a stale replica can end in a higher epoch than a committed record that it lacks.
//!
//! No committed record is lost while fewer than `min.insync.replicas` replicas lose data. At least that many had all
//! of them when the ISR became too small, and they are in the ELR or the last known ELR. A crash loses only the end of
//! a log, so each of those logs is a prefix of the committed records or contains them all, and one contains them all.
//! Epochs only rise along a log, so no prefix ranks above that one.
//!
//! A restored snapshot breaks that assumption, because it can end in records that its replica has truncated since. So
//! a log does not count if it diverges below any replica's high watermark, and the rest of an
//! [inherited ISR](super::inherited_isr) counts too. After a mere crash even a false high watermark is harmless: a log
//! that diverges from another member's does so after the committed records, so both contain them.
//!
//! If the controller changes again, the inherited ISR is forgotten. An acknowledged record is still kept: the leader that
//! wrote it has a high watermark in that epoch, and a log that diverges before the record ends in an earlier one. The
//! exception is a snapshot from before an unclean election, which then looks like the winner of a second one.

use std::cmp::Reverse;
use std::time::Duration;

use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, TopicId};

use super::draft::Draft;
use super::eligibility::Loss;
use super::inherited_isr::InheritedIsr;
use super::log_history::LogHistory;
use super::log_report::{LOG_REPORT_FEATURE, LogEnd, LogReport, LogState};
use super::min_isr::min_isr;
use super::partition::Election;
use crate::image::PartitionImage;

/// How long the other replicas of an inherited partition are awaited once the eligible ones are back.
const INHERITED_WAIT: Duration = Duration::from_secs(25);

/// The state of an unclean recovery, for a partition that no member of the ISR or ELR can lead.
pub(super) struct Recovery<'a> {
    pub(super) draft: &'a Draft<'a>,
    pub(super) id: (TopicId, i32),
    pub(super) partition: &'a PartitionImage,
}

impl Recovery<'_> {
    /// The replica with the best log, or `None` while the election must wait for more replicas.
    pub(super) fn winner(&self) -> Option<BrokerId> {
        let Self { draft, partition, .. } = *self;
        if partition.replicas.len() == 1 {
            return self.best_available();
        }
        if self.awaits_complete_replica() {
            return None;
        }
        if !self.required().all(|broker| draft.reports_logs(broker)) {
            return self.last_known_leader();
        }
        let is_about_to_report = |broker: &BrokerId| {
            draft.reports_logs(*broker)
                && draft.sessions.is_alive(*broker, draft.now)
                && self.state(*broker).is_none()
        };
        if self.required().any(|broker| self.end(broker).is_none())
            || partition.replicas.iter().any(is_about_to_report)
            || !self.starting_replicas().is_empty()
        {
            return None;
        }
        let baseline = self.baseline();
        let best = partition.replicas.iter().map(|broker| self.rank(*broker, baseline)).max();
        self.best_available_by(baseline).filter(|broker| Some(self.rank(*broker, baseline)) == best)
    }

    /// The replica with the best log among those that can lead now. The last leader wins a tie.
    pub(super) fn best_available(&self) -> Option<BrokerId> {
        self.best_available_by(self.baseline())
    }

    fn best_available_by(&self, baseline: LogEnd) -> Option<BrokerId> {
        let replicas = self.partition.last_eligible.iter().chain(&self.partition.replicas).copied();
        let available = replicas.filter(|broker| self.draft.can_lead(self.partition, *broker));
        // Rank a replica that has not reported its log above one known to be empty.
        available.min_by_key(|broker| {
            (self.end(*broker) == Some(LogEnd::EMPTY), Reverse(self.rank(*broker, baseline)))
        })
    }

    /// Orders the logs: first those that contain the baseline, then by their ends.
    fn rank(&self, broker: BrokerId, baseline: LogEnd) -> (bool, Option<LogEnd>) {
        (self.contains(broker, baseline), self.end(broker))
    }

    /// Whether a broker has reported a log that has the record before `point`.
    fn contains(&self, broker: BrokerId, point: LogEnd) -> bool {
        let Some(end) = self.end(broker) else { return false };
        // Two logs that end in the same epoch are prefixes of that leader's log.
        let agrees = point.offset == LogEnd::EMPTY.offset
            || end.epoch == point.epoch
            || self.history(broker).is_some_and(|history| history.agrees_at(point));
        end.offset >= point.offset && agrees
    }

    /// Like [`Self::contains`], but false for a log that has deleted the record.
    fn has_record(&self, broker: BrokerId, point: LogEnd) -> bool {
        self.contains(broker, point) && self.history(broker).is_some_and(|it| it.starts_before(point))
    }

    /// The best end among the replicas that last had all committed records. Each of their logs is a prefix of the
    /// committed records or an extension of them, so the best one has every committed record that any of them has.
    fn baseline(&self) -> LogEnd {
        let committed = self.committed();

        // Where the histories prove nothing, the eligible replicas count and the others do not.
        let has_diverged =
            |broker| self.history(broker).is_some_and(|history| history.diverges_before(committed));
        let eligible = self.last_complete().filter(|broker| !has_diverged(*broker));
        let best = eligible.clone().filter_map(|broker| self.end(broker)).fold(committed, LogEnd::max);

        // The others do not count either if they are too few to have committed a record that conflicts with it.
        let Self { draft, id, partition } = *self;
        let agrees = |broker| eligible.clone().any(|it| it == broker) && self.contains(broker, best);
        let rest = partition.replicas.iter().filter(|broker| !agrees(**broker));
        if rest.count() < min_isr(draft.image(), draft.topic_name(id.0), &partition.replicas) {
            return best;
        }
        let others = self.inherited().filter(|broker| self.contains(*broker, committed));
        others.filter_map(|broker| self.end(broker)).fold(best, LogEnd::max)
    }

    /// The best high watermark. That of a replica outside the members may precede an unclean election, so it counts only
    /// where a member has its record, or where it proves them stale.
    fn committed(&self) -> LogEnd {
        let mut best = LogEnd::EMPTY;
        for &broker in &self.partition.replicas {
            let Some(point) = self.history(broker).map(|history| history.committed) else { continue };
            if self.members().any(|member| member == broker || self.has_record(member, point))
                || self.proves_members_stale(broker, point)
            {
                best = best.max(point);
            }
        }
        best
    }

    /// Whether only a restore explains that the members lack the record before `point`, the high watermark of `witness`.
    /// After an unclean election, some log would have a later epoch, or a member would have committed other records.
    fn proves_members_stale(&self, witness: BrokerId, point: LogEnd) -> bool {
        let is_earlier = |broker: BrokerId| match self.end(broker) {
            None | Some(LogEnd::EMPTY) => true,
            // A log whose records were all deleted may not know its last epoch.
            Some(end) => end.epoch != LeaderEpoch::NONE && end.epoch < point.epoch,
        };
        let has_other_commits = |member| match self.history(member) {
            Some(history) => !self.contains(witness, history.committed),
            None => self.end(member).is_some_and(|end| end != LogEnd::EMPTY),
        };
        self.may_all_members_be_stale()
            && self.partition.replicas.iter().all(|it| is_earlier(*it) || self.has_record(*it, point))
            && !self.members().any(has_other_commits)
    }

    /// The members of the ISR, the ELR, the last known ELR and the inherited ISR.
    fn members(&self) -> impl Iterator<Item = BrokerId> + Clone {
        self.last_complete().chain(self.inherited())
    }

    fn inherited_isr(&self) -> Option<&InheritedIsr> {
        self.draft.sessions.inherited_isrs.get(self.id)
    }

    fn inherited(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let members = self.inherited_isr().into_iter().flat_map(|isr| &isr.members).copied();
        members.filter(|member| self.partition.replicas.contains(member))
    }

    /// Whether every member's log may be a snapshot from before its return to the ISR. The inherited leader's log is
    /// current if it has a record of its own epoch.
    fn may_all_members_be_stale(&self) -> bool {
        let Some(inherited) = self.inherited_isr() else { return false };
        let Some((leader, epoch)) = inherited.leader else { return true };
        self.end(leader).is_none_or(|end| end.epoch != epoch)
    }

    /// The replicas that may still be starting, and are worth a wait: the members of the inherited ISR, and all others if
    /// those may be stale.
    fn starting_replicas(&self) -> Vec<BrokerId> {
        let Draft { sessions, now, .. } = self.draft;
        if *now >= sessions.expected_with(self.last_complete()) + INHERITED_WAIT {
            return Vec::new();
        }
        let mut awaited: Vec<BrokerId> = self.inherited().collect();
        if self.may_all_members_be_stale() {
            awaited.clone_from(&self.partition.replicas);
        }
        awaited.retain(|broker| self.draft.reports_logs(*broker) && self.end(*broker).is_none());
        awaited
    }

    fn last_complete(&self) -> impl Iterator<Item = BrokerId> + Clone {
        self.complete().chain(self.partition.last_eligible.iter().copied())
    }

    /// Kafka's fallback of electing the last known leader, for brokers that do not report their log ends.
    fn last_known_leader(&self) -> Option<BrokerId> {
        let last = *self.partition.last_eligible.first()?;
        (self.complete().next().is_none() && self.draft.can_lead(self.partition, last)).then_some(last)
    }

    fn complete(&self) -> impl Iterator<Item = BrokerId> + Clone {
        self.partition.isr.iter().chain(&self.partition.eligible).copied()
    }

    /// Whether unclean recovery must wait for an ISR or ELR member to return, since those have all committed records.
    /// It does not wait for a member whose log is damaged: repairing that log may require fetching from a leader, so
    /// the wait could last forever.
    fn awaits_complete_replica(&self) -> bool {
        self.complete().any(|broker| !self.may_be_damaged(broker))
    }

    fn may_be_damaged(&self, broker: BrokerId) -> bool {
        self.partition.directory_of(broker) == Some(DirectoryId::LOST)
    }

    /// The replicas that must report their log ends before the election. Normally these are the replicas last known
    /// to have all committed records. If all of them are wiped or damaged, any replica may have the longest log, so
    /// every replica on a registered broker must report.
    fn required(&self) -> impl Iterator<Item = BrokerId> {
        let last_complete = self.last_complete();
        let needs_all = last_complete.clone().all(|broker| self.may_be_damaged(broker));
        self.partition.replicas.iter().copied().filter(move |broker| {
            last_complete.clone().any(|member| member == *broker)
                || (needs_all && self.draft.image().broker(*broker).is_some())
        })
    }

    fn state(&self, broker: BrokerId) -> Option<LogState> {
        let report = self.draft.sessions.log_report(broker, self.id)?;
        (report.leader_epoch == self.partition.leader_epoch && report.state != LogState::Missing)
            .then_some(report.state)
    }

    fn end(&self, broker: BrokerId) -> Option<LogEnd> {
        self.state(broker)?.end()
    }

    /// The history of a log whose report is current.
    fn history(&self, broker: BrokerId) -> Option<&LogHistory> {
        self.end(broker)?;
        self.draft.sessions.log_history(broker, self.id)
    }

    /// The replicas that block unclean recovery: their log ends are needed, but the broker is down or the log is
    /// unreadable.
    fn blockers(&self) -> Vec<BrokerId> {
        let blocks = |broker: &BrokerId| {
            !self.draft.sessions.is_alive(*broker, self.draft.now)
                || self.state(*broker) == Some(LogState::Unreadable)
        };
        self.required().filter(blocks).collect()
    }
}

impl Draft<'_> {
    /// Whether a broker sends log reports. Apache Kafka's brokers and older releases do not.
    pub(super) fn reports_logs(&self, broker: BrokerId) -> bool {
        let broker = self.image().broker(broker);
        broker.is_some_and(|broker| broker.features.iter().any(|feature| feature.name == LOG_REPORT_FEATURE))
    }

    /// Stores a broker's reports of log ends and missing logs, and runs the elections that were waiting for them.
    pub(super) fn apply_log_reports(
        &mut self,
        broker: BrokerId,
        mut reports: Vec<LogReport>,
        histories: Vec<LogHistory>,
    ) {
        reports.retain(|report| {
            let partition = self.image().partition(report.topic, report.partition);
            partition.is_some_and(|partition| partition.replicas.contains(&broker))
        });
        let is_changed = self.sessions.replace_log_reports(broker, &reports, histories);
        // Treat a replica as having lost its log only if the report arrives while the broker is fenced. Brokers
        // report missing logs before they are unfenced, so a later report is a delayed duplicate, and the replica may
        // have caught up since.
        let is_fenced = self.image().broker(broker).is_some_and(|broker| broker.fenced);
        for LogReport { topic, partition, state, .. } in reports {
            let loss = (is_fenced && state == LogState::Missing).then_some(Loss::Everything(broker));
            self.change_partition_with_loss(topic, partition, Election::Needed, loss, |_| {});
            if is_changed {
                self.warn_if_blocked(topic, partition);
            }
        }
    }

    fn warn_if_blocked(&self, topic: TopicId, index: i32) {
        let Some(partition) = self.image().partition(topic, index) else { return };
        let recovery = Recovery { draft: self, id: (topic, index), partition };
        if recovery.awaits_complete_replica() {
            return;
        }
        let brokers = recovery.blockers();
        let starting = recovery.starting_replicas();
        if !brokers.is_empty() {
            tracing::warn!(
                partition = %format_args!("{}-{index}", self.topic_name(topic)),
                ?brokers,
                "no leader until these brokers are back with their log directories: they may hold acknowledged \
                 records that the other replicas lack"
            );
        } else if !starting.is_empty() {
            tracing::info!(
                partition = %format_args!("{}-{index}", self.topic_name(topic)),
                brokers = ?starting,
                wait_max = ?INHERITED_WAIT,
                "the election waits for these brokers, whose logs can show that another is stale"
            );
        }
    }
}
