//! The state machine of a replica's role, without I/O.

use std::time::Duration;

use storage::DirectoryUnavailable;
use tokio::time::Instant;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};

use super::isr::{Isr, IsrChange};
use super::progress::Progress;
use super::statistics::FollowerLag;

/// The backoff after a rejected ISR change.
const ISR_RETRY: Duration = Duration::from_millis(500);
/// The longest time for which the high watermark waits for a follower that is about to join the ISR. Kafka waits for
/// `replica.lag.time.max.ms`, which would stop producers for that long if the follower's disk fills meanwhile.
const JOIN_WAIT: Duration = Duration::from_secs(5);
/// The broker epoch that tells the controller to skip its epoch check for a replica in an `AlterPartition` request.
/// It is sent for the leader itself and for followers that have not fetched from this leader yet.
const UNKNOWN_EPOCH: BrokerEpoch = BrokerEpoch(-1);

/// A partition's leader, ISR and replicas, taken from the metadata image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// The elected leader, if there is one.
    pub(crate) leader: Option<BrokerId>,
    /// Incremented on each leader change.
    pub(crate) leader_epoch: LeaderEpoch,
    /// Incremented on each change of the partition's metadata.
    pub(crate) partition_epoch: i32,
    /// The replicas that hold every committed record.
    pub(crate) isr: Vec<BrokerId>,
    /// All replicas, the preferred leader first.
    pub(crate) replicas: Vec<BrokerId>,
    /// `min.insync.replicas`, at most the number of replicas.
    pub(crate) min_isr: usize,
    /// The other replicas that stay online although their log directory is saturated (full).
    pub(crate) saturated: Vec<BrokerId>,
}

/// The replica's role. Every change goes through [`Role::transition`]:
///
/// | event                      | `Idle`, `Impaired` | `Follower`       | `Leader`                                       |
/// |----------------------------|--------------------|------------------|------------------------------------------------|
/// | `Assigned`, we lead        | → `Leader`         | → `Leader`       | same epoch: updates ISR; newer: resets state   |
/// | `Assigned`, other leads    | → `Follower`       | updates leader   | → `Follower`                                   |
/// | `Assigned`, no leader      | → `Idle`           | → `Idle`         | → `Idle`                                       |
/// | `Impaired`                 | → `Impaired`       | → `Impaired`     | → `Impaired`                                   |
/// | `Deleted`                  | → `Idle`           | → `Idle`         | → `Idle`                                       |
/// | `Appended`, `Fetched`      | –                  | –                | the high watermark moves, the ISR grows        |
/// | `Ticked`                   | –                  | –                | the ISR shrinks                                |
/// | `Waited`                   | –                  | –                | the high watermark moves without a follower    |
/// | `IsrChanged`, `IsrRefused` | see below          | –                | the pending ISR change is applied or dropped   |
///
/// A leader or follower ignores an assignment with an older leader epoch. A replica receives no assignments while its
/// directory is offline, or while it has stopped serving because its directory is full. If that replica was the
/// leader, it keeps applying `IsrChanged` and `IsrRefused` to its [`Suspended`] ISR.
#[derive(Debug, Default)]
pub(crate) enum Role {
    /// There is no leader.
    #[default]
    Idle,
    /// The replica neither leads nor follows, because its log directory is offline, or is saturated (full) and the
    /// partition can do without this replica.
    Impaired(DirectoryUnavailable, Option<Suspended>),
    /// Copies the leader's log.
    Follower(Following),
    /// Accepts appends, and tracks the followers.
    Leader(Leadership),
}

/// A follower's leader and its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Following {
    /// The broker to fetch from.
    pub(crate) leader: BrokerId,
    /// The leader epoch.
    pub(crate) epoch: LeaderEpoch,
}

/// A leader's state.
#[derive(Debug)]
pub(crate) struct Leadership {
    me: BrokerId,
    epoch: LeaderEpoch,
    epoch_start: Offset,
    end: Offset,
    high_watermark: Offset,
    min_isr: usize,
    saturated: Vec<BrokerId>,
    isr: Isr,
    followers: Vec<Progress>,
}

/// The ISR that a leader remembers while its log directory is unavailable.
///
/// The directory can come back before the metadata image shows the ISR changes that this leader made. If the leader
/// resumed with the image's stale ISR, it could commit records without waiting for a newly added replica that the
/// controller may later elect.
#[derive(Debug)]
pub(crate) struct Suspended {
    epoch: LeaderEpoch,
    isr: Isr,
}

/// An input of the state machine.
#[derive(Debug)]
pub(crate) enum Event {
    /// A new assignment from the metadata image.
    Assigned {
        me: BrokerId,
        assignment: Assignment,
        /// The log end offset.
        end: Offset,
        /// The log's high watermark.
        high_watermark: Offset,
        now: Instant,
    },
    /// The replica's directory is unavailable.
    Impaired(DirectoryUnavailable),
    /// The replica was removed from this broker.
    Deleted,
    /// The leader's log has grown.
    Appended {
        /// The new log end offset.
        end: Offset,
        now: Instant,
    },
    /// A follower has fetched.
    Fetched {
        replica: BrokerId,
        broker_epoch: BrokerEpoch,
        /// The fetch offset. The follower has every record below it.
        from: Offset,
        /// The follower's log start offset.
        start: Offset,
        /// Whether the controller would let the follower join the ISR.
        eligible: bool,
        now: Instant,
    },
    /// The periodic check for lagging followers.
    Ticked {
        now: Instant,
        /// `replica.lag.time.max.ms`.
        lag_max: Duration,
    },
    /// The time in [`Outcome::wait_until`] has come.
    Waited { now: Instant },
    /// The controller has committed a proposed ISR.
    IsrChanged { isr: Vec<BrokerId>, partition_epoch: i32 },
    /// The controller has rejected the proposal made in `partition_epoch`.
    IsrRefused { partition_epoch: i32, now: Instant },
}

/// The effects of an event.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// The new high watermark, if it advanced.
    pub(crate) high_watermark: Option<Offset>,
    /// An ISR change to send to the controller.
    pub(crate) propose: Option<IsrChange>,
    /// The role or the leader changed, so delayed requests must check their partition again.
    pub(crate) role_changed: bool,
    /// When to apply [`Event::Waited`].
    pub(crate) wait_until: Option<Instant>,
}

impl Role {
    /// Applies an event. See the table on [`Role`].
    pub(crate) fn transition(&mut self, event: Event) -> Outcome {
        let former_epoch = self.epoch();
        let led = self.leadership().map(|leader| (leader.epoch, leader.high_watermark));
        let outcome = self.apply(event);

        let epoch = self.epoch();
        debug_assert!(
            epoch.is_none() || epoch >= former_epoch,
            "the leader epoch goes back from {former_epoch:?} to {epoch:?}"
        );
        let leads = self.leadership().map(|leader| (leader.epoch, leader.high_watermark));
        debug_assert!(
            leads.is_none() || leads >= led,
            "the high watermark goes back within a leader epoch: {led:?} to {leads:?}"
        );
        debug_assert!(
            leads.is_none()
                || outcome.role_changed
                || leads.map(|(epoch, _)| epoch) == led.map(|(epoch, _)| epoch),
            "a new leader epoch wakes the requests of the former one"
        );
        debug_assert!(
            outcome.high_watermark.is_none() || outcome.high_watermark == leads.map(|(_, offset)| offset),
            "only the leader advances the high watermark"
        );
        debug_assert!(
            outcome
                .propose
                .as_ref()
                .is_none_or(|change| leads.is_some_and(|(epoch, _)| epoch == change.leader_epoch)),
            "only the leader proposes an ISR, in its own epoch"
        );
        outcome
    }

    /// The newest leader epoch that the role remembers.
    fn epoch(&self) -> Option<LeaderEpoch> {
        match self {
            Self::Leader(Leadership { epoch, .. })
            | Self::Follower(Following { epoch, .. })
            | Self::Impaired(_, Some(Suspended { epoch, .. })) => Some(*epoch),
            Self::Idle | Self::Impaired(_, None) => None,
        }
    }

    fn apply(&mut self, event: Event) -> Outcome {
        match (&mut *self, event) {
            (_, Event::Assigned { me, assignment, end, high_watermark, now }) => {
                self.assign(me, assignment, end, high_watermark, now)
            }
            (_, Event::Impaired(why)) => {
                let suspended = self.suspend();
                self.become_role(Self::Impaired(why, suspended))
            }
            (_, Event::Deleted) => self.become_role(Self::Idle),
            (Self::Leader(leader), event) => leader.transition(event),
            (Self::Impaired(_, Some(suspended)), event) => {
                end_proposal(&mut suspended.isr, event);
                Outcome::default()
            }
            (Self::Idle | Self::Impaired(..) | Self::Follower(_), _) => Outcome::default(),
        }
    }

    /// The leader's state, if this replica leads.
    pub(crate) fn leadership(&self) -> Option<&Leadership> {
        if let Self::Leader(leader) = self { Some(leader) } else { None }
    }

    /// Resets the role to `Idle`. If this replica was the leader, returns its epoch and ISR so that it can resume
    /// with them.
    fn suspend(&mut self) -> Option<Suspended> {
        match std::mem::take(self) {
            Self::Leader(Leadership { epoch, isr, .. }) => Some(Suspended { epoch, isr }),
            Self::Impaired(_, suspended) => suspended,
            Self::Idle | Self::Follower(_) => None,
        }
    }

    fn become_role(&mut self, role: Self) -> Outcome {
        *self = role;
        Outcome { role_changed: true, ..Outcome::default() }
    }

    fn assign(
        &mut self,
        me: BrokerId,
        assignment: Assignment,
        end: Offset,
        high_watermark: Offset,
        now: Instant,
    ) -> Outcome {
        let epoch = assignment.leader_epoch;
        match (&mut *self, assignment.leader) {
            (Self::Leader(old), _) if old.epoch > epoch => Outcome::default(),
            (Self::Follower(old), _) if old.epoch > epoch => Outcome::default(),
            (Self::Impaired(_, Some(old)), _) if old.epoch > epoch => Outcome::default(),
            (Self::Leader(old), Some(leader)) if leader == me && old.epoch == epoch => {
                old.reassign(assignment, now)
            }
            (_, Some(leader)) if leader == me => {
                let known = self.suspend().filter(|old| old.epoch == epoch).map(|old| old.isr);
                let mut leadership = Leadership::begin(me, assignment, known, end, high_watermark, now);
                let moved = leadership.advance();
                let outcome = self.become_role(Self::Leader(leadership));
                Outcome { high_watermark: moved, ..outcome }
            }
            (Self::Follower(old), Some(leader)) if *old == (Following { leader, epoch }) => {
                Outcome::default()
            }
            (_, Some(leader)) => self.become_role(Self::Follower(Following { leader, epoch })),
            (Self::Idle, None) => Outcome::default(),
            (_, None) => self.become_role(Self::Idle),
        }
    }
}

impl Leadership {
    /// Starts leading. `known` is the ISR that this broker had if it already led in the same leader epoch.
    fn begin(
        me: BrokerId,
        assignment: Assignment,
        known: Option<Isr>,
        end: Offset,
        high_watermark: Offset,
        now: Instant,
    ) -> Self {
        let isr = match known {
            Some(mut isr) => {
                isr.commit(assignment.isr, assignment.partition_epoch);
                isr
            }
            None => Isr::new(assignment.isr, assignment.partition_epoch),
        };
        let mut leadership = Self {
            me,
            epoch: assignment.leader_epoch,
            epoch_start: end,
            end,
            high_watermark,
            min_isr: assignment.min_isr,
            saturated: assignment.saturated,
            isr,
            followers: Vec::new(),
        };
        leadership.follow(&assignment.replicas, now);
        leadership
    }

    /// The epoch in which this broker leads.
    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The offset below which every in-sync replica has all records.
    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether the high watermark has reached the start offset of this leader epoch.
    pub(crate) fn knows_committed(&self) -> bool {
        self.high_watermark >= self.epoch_start
    }

    pub(crate) fn has_followers(&self) -> bool {
        !self.followers.is_empty()
    }

    /// Whether every in-sync follower's log start offset has reached `start`.
    pub(crate) fn is_followed_from(&self, start: Offset) -> bool {
        let mut in_sync = self.followers.iter().filter(|f| self.isr.may_hold(f.replica));
        in_sync.all(|f| f.start >= start)
    }

    /// The in-sync followers whose logs reach from `offset` or before to `offset` or after.
    pub(crate) fn in_sync_at(&self, offset: Offset) -> impl Iterator<Item = BrokerId> {
        let covering = self.followers.iter().filter(move |f| f.start <= offset && Some(offset) <= f.end);
        covering.map(|follower| follower.replica).filter(|replica| self.isr().contains(replica))
    }

    /// Whether broker `replica` is a follower of this partition.
    pub(crate) fn has_follower(&self, replica: BrokerId) -> bool {
        self.followers.iter().any(|follower| follower.replica == replica)
    }

    /// The offset of a follower's last fetch, if there was one since this broker began or resumed to lead.
    pub(crate) fn end_of(&self, replica: BrokerId) -> Option<Offset> {
        self.followers.iter().find(|follower| follower.replica == replica)?.end
    }

    /// The lag of each of the partition's other replicas.
    pub(crate) fn lags(&self, now: Instant) -> impl Iterator<Item = FollowerLag> {
        self.followers.iter().map(move |follower| follower.lag(self.end, now))
    }

    /// The ISR as committed by the controller.
    pub(crate) fn isr(&self) -> &[BrokerId] {
        self.isr.committed()
    }

    /// Whether a replica is in the ISR, or proposed for it.
    pub(crate) fn may_be_in_isr(&self, replica: BrokerId) -> bool {
        self.isr.may_hold(replica)
    }

    /// Whether the high watermark waits for a follower: it is in the maximal ISR, or about to be proposed for it.
    pub(crate) fn waits_for(&self, replica: BrokerId) -> bool {
        self.awaited().any(|follower| follower.replica == replica)
    }

    fn awaited(&self) -> impl Iterator<Item = &Progress> {
        self.followers.iter().filter(|f| self.isr.may_hold(f.replica) || f.awaited_until.is_some())
    }

    /// Whether enough replicas are in sync for `acks=all`.
    pub(crate) fn has_min_isr(&self) -> bool {
        self.isr.committed().len() >= self.min_isr
    }

    /// Returns the number of in-sync replicas that have disk space, if that is below `min.insync.replicas` and some
    /// follower is replicating onto a saturated (full) disk. Otherwise returns `None`.
    ///
    /// When this returns `Some`, produce requests must be rejected regardless of `acks`. Their records would use up
    /// the reserved space on the full disks, and later transaction markers could not be committed.
    pub(crate) fn too_few_with_space(&self) -> Option<usize> {
        let with_space = self.isr().iter().filter(|replica| !self.saturated.contains(replica)).count();
        (!self.saturated.is_empty() && with_space < self.min_isr).then_some(with_space)
    }

    /// `min.insync.replicas`, capped at the number of replicas.
    pub(crate) fn min_isr(&self) -> usize {
        self.min_isr
    }

    fn transition(&mut self, event: Event) -> Outcome {
        let mut wait_until = None;
        let propose = match event {
            Event::Appended { end, now } => {
                // Mark the followers that had every record before this append as caught up now, so that their lag is
                // measured from this append instead of from their last fetch.
                let had_all = self.followers.iter_mut().filter(|f| f.end == Some(self.end));
                had_all.for_each(|follower| follower.caught_up = now);
                self.end = self.end.max(end);
                None
            }
            Event::Fetched { replica, broker_epoch, from, start, eligible, now } => {
                let follower = self.followers.iter_mut().find(|f| f.replica == replica);
                // Ignore a fetch from an earlier broker epoch: the follower has restarted since, and may have lost
                // records.
                if follower.as_ref().is_some_and(|f| broker_epoch < f.broker_epoch) {
                    return Outcome::default();
                }
                if let Some(follower) = follower {
                    // Under steady writes, the high watermark would have moved on by each of its fetches (KAFKA-4485).
                    if !eligible || self.isr.may_hold(replica) {
                        follower.awaited_until = None;
                    } else if follower.awaited_until.is_none()
                        && from < self.high_watermark
                        && follower.keeps_up(from, now, JOIN_WAIT)
                    {
                        follower.awaited_until = Some(now + JOIN_WAIT);
                        wait_until = follower.awaited_until;
                    }
                    (follower.broker_epoch, follower.start) = (broker_epoch, start);
                    follower.fetched(from, self.end, now);
                }
                if eligible { self.expand(replica, from, now) } else { None }
            }
            Event::Waited { now } => {
                for follower in &mut self.followers {
                    follower.awaited_until.take_if(|until| *until <= now);
                }
                None
            }
            Event::Ticked { now, lag_max } => self.shrink(now, lag_max),
            Event::IsrChanged { .. } | Event::IsrRefused { .. } => {
                end_proposal(&mut self.isr, event);
                None
            }
            Event::Assigned { .. } | Event::Impaired(_) | Event::Deleted => None,
        };
        Outcome { high_watermark: self.advance(), propose, role_changed: false, wait_until }
    }

    fn reassign(&mut self, assignment: Assignment, now: Instant) -> Outcome {
        (self.min_isr, self.saturated) = (assignment.min_isr, assignment.saturated);
        self.follow(&assignment.replicas, now);
        self.isr.commit(assignment.isr, assignment.partition_epoch);
        Outcome { high_watermark: self.advance(), ..Outcome::default() }
    }

    fn follow(&mut self, replicas: &[BrokerId], now: Instant) {
        self.followers.retain(|f| replicas.contains(&f.replica));
        for &replica in replicas {
            if replica != self.me && !self.followers.iter().any(|f| f.replica == replica) {
                let broker_epoch = UNKNOWN_EPOCH;
                self.followers.push(Progress {
                    replica,
                    broker_epoch,
                    start: Offset(0),
                    end: None,
                    caught_up: now,
                    last_fetch: None,
                    awaited_until: None,
                });
            }
        }
    }

    /// Proposes to add a follower that has reached the high watermark and the start of this epoch.
    fn expand(&mut self, replica: BrokerId, end: Offset, now: Instant) -> Option<IsrChange> {
        let followers = &self.followers;
        let has_all = end >= self.high_watermark.max(self.epoch_start);
        if !self.has_follower(replica) || !has_all || self.isr.committed().contains(&replica) {
            return None;
        }
        let change = self.isr.propose(
            self.epoch,
            now,
            |replica| epoch_of(followers, replica),
            |isr| isr.push(replica),
        )?;
        if let Some(follower) = self.followers.iter_mut().find(|f| f.replica == replica) {
            follower.awaited_until = None;
        }
        Some(change)
    }

    fn shrink(&mut self, now: Instant, lag_max: Duration) -> Option<IsrChange> {
        let late = |replica: &BrokerId| {
            self.followers.iter().any(|f| f.replica == *replica && f.is_late(self.end, now, lag_max))
        };
        let late: Vec<BrokerId> = self.isr.committed().iter().copied().filter(late).collect();
        if late.is_empty() {
            return None;
        }
        debug_assert!(!late.contains(&self.me), "the leader never proposes to leave the ISR");
        let followers = &self.followers;
        let stays = |replica: &BrokerId| !late.contains(replica);
        self.isr.propose(self.epoch, now, |replica| epoch_of(followers, replica), |isr| isr.retain(stays))
    }

    /// Advances the high watermark to the lowest log end offset in the maximal ISR and among the awaited followers. It
    /// does not advance while fewer than `min.insync.replicas` are in sync (KIP-966).
    fn advance(&mut self) -> Option<Offset> {
        if !self.has_min_isr() {
            return None;
        }
        let held = |f: &Progress| f.end.unwrap_or(Offset(0));
        let committed = self.awaited().map(held).fold(self.end, Offset::min);
        if committed <= self.high_watermark {
            return None;
        }
        debug_assert!(committed <= self.end, "the high watermark never passes the log end offset");
        debug_assert!(
            self.followers.iter().all(|f| !self.isr().contains(&f.replica) || held(f) >= committed),
            "every in-sync replica has the committed records"
        );
        self.high_watermark = committed;
        Some(committed)
    }
}

/// Applies the controller's response to a proposal. Other events change nothing.
fn end_proposal(isr: &mut Isr, event: Event) {
    match event {
        Event::IsrChanged { isr: members, partition_epoch } => isr.commit(members, partition_epoch),
        Event::IsrRefused { partition_epoch, now } => isr.refuse(partition_epoch, now + ISR_RETRY),
        _ => {}
    }
}

/// The broker epoch of the follower's last fetch.
fn epoch_of(followers: &[Progress], replica: BrokerId) -> BrokerEpoch {
    followers.iter().find(|f| f.replica == replica).map_or(UNKNOWN_EPOCH, |f| f.broker_epoch)
}

#[cfg(test)]
#[path = "role_tests.rs"]
mod tests;
