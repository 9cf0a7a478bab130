//! The final phase of every run. Fault injection stops, and the group must then finish its pending work and become
//! idle.

use coordinator::journal::{CoordinatorShard as _, Millis};
use coordinator::share::AcknowledgeType;

use super::fault::Aborted;
use super::member::{Member, SESSION_MS};
use super::plan::{Component, Coordinator, Event, Health, Protocol};
use super::request::Outcome;
use super::topics::{self, Partitions};
use super::world::World;

const ROUND_MS: Millis = 3_000;
/// The number of consecutive idle rounds after which the group counts as settled. They last longer than any session
/// timeout or acquisition lock.
const IDLE_ROUNDS: usize = 4;
const ROUNDS_MAX: usize = 40;
/// An upper bound on the fetches needed to drain a partition, even at one record per fetch.
const FETCHES_MAX: usize = 20_000;

/// The interval at which the share coordinator rewrites snapshots and prunes its log. It matches Kafka's default of
/// five minutes.
const PRUNE_INTERVAL_MS: Millis = 300_000;
/// The most records that a pruned share state log may have: several for each possible share partition.
const PRUNED_RECORDS_MAX: usize = 500;

impl World {
    pub(super) fn settle(&mut self) -> Result<(), Aborted> {
        for component in [Component::GroupLog, Component::ShareLog, Component::Persister] {
            self.apply(&Event::Set(component, Health::Healthy))?;
        }
        self.apply(&Event::Start(Coordinator::Share))?;
        self.apply(&Event::Start(Coordinator::Group))?;
        for member in 0..self.members.len() {
            self.apply(&Event::Mute(member, false))?;
            self.apply(&Event::EndTransaction { member, commits: true })?;
        }
        if !self.run_until_idle()? {
            return Ok(());
        }

        let shared = self.members.iter().filter(|member| member.setup.protocol == Protocol::Share);
        let shared = shared.filter_map(|member| member.in_session(self.now)).flat_map(|it| it.owned.clone());
        self.shares.check_drained(&shared.collect(), &mut self.faults);
        self.check_quiet_state();

        self.apply(&Event::AllLeave)?;
        for _ in 0..3 {
            self.apply(&Event::Wait(PRUNE_INTERVAL_MS))?;
        }
        self.check_idle_without_members()?;
        self.check_quiet_state();
        Ok(())
    }

    /// Runs rounds of member requests until every partition is assigned and the coordinators have stopped writing.
    /// Reports a violation and returns `false` if that takes more than `ROUNDS_MAX` rounds.
    fn run_until_idle(&mut self) -> Result<bool, Aborted> {
        let mut idle_rounds = 0;
        for _ in 0..ROUNDS_MAX {
            let work = self.work();
            self.apply(&Event::Wait(ROUND_MS))?;
            self.step_all()?;
            self.consume_all()?;
            let is_idle = self.work() == work && self.unfinished().is_none();
            idle_rounds = if is_idle { idle_rounds + 1 } else { 0 };
            if idle_rounds == IDLE_ROUNDS {
                return Ok(true);
            }
        }
        let (symptom, detail) = self.unfinished().unwrap_or(("never-idle", "it keeps writing".to_owned()));
        self.report_for_group(symptom, detail);
        Ok(false)
    }

    fn consume_all(&mut self) -> Result<(), Aborted> {
        for at in 0..self.members.len() {
            if self.members[at].setup.protocol != Protocol::Share {
                continue;
            }
            for fetches in 0.. {
                assert!(fetches < FETCHES_MAX, "the deliveries never end");
                self.apply(&Event::Acknowledge(at, AcknowledgeType::Accept, usize::MAX))?;
                if !self.share_fetch(at, 500, at % 2 == 0)? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Returns the name and details of a violation if a request is unanswered or a partition is unassigned.
    fn unfinished(&self) -> Option<(&'static str, String)> {
        if self.count_requests(Outcome::Pending) > 0 {
            return Some(("unanswered", "a commit, marker or admin request waits".to_owned()));
        }
        if let Some(since) = self.members.iter().filter_map(Member::waits_since).min() {
            return Some(("unanswered", format!("a member has waited for {} ms", self.now - since)));
        }

        // Treat classic and consumer members as one protocol family, since they can share a group. A group admits
        // members of only one family.
        let family = |member: &Member| match member.setup.protocol {
            Protocol::Classic(..) | Protocol::Pattern => Protocol::Consumer,
            other => other,
        };
        let Some(admitted) = self.members.iter().find(|member| member.in_session(self.now).is_some()) else {
            let is_uniform = self.members.iter().all(|member| family(member) == family(&self.members[0]));
            return is_uniform.then(|| ("not-admitted", "no member is in the group".to_owned()));
        };
        let mut owned = Partitions::new();
        let mut wanted = Partitions::new();
        for member in self.members.iter().filter(|member| family(member) == family(admitted)) {
            let Some(process) = member.in_session(self.now) else {
                return Some(("not-admitted", format!("{:?} is not in the group", member.setup)));
            };
            owned.extend(&process.owned & &topics::partitions(member.setup.topics, &*self.cluster));
            wanted.extend(member.wanted(&*self.cluster));
        }
        wanted.difference(&owned).next().map(|partition| ("unassigned", format!("nobody has {partition:?}")))
    }

    /// Checks the invariants that must hold once no write is in flight.
    fn check_quiet_state(&mut self) {
        self.check_no_request_dropped();
        if !self.fetch_offsets() {
            self.faults.report("offset-stays-unstable", "every transaction has ended".to_owned());
        }
        self.check_replay();
    }

    /// Checks that a coordinator without members writes nothing, has only the offset expiry timer, and prunes its
    /// log.
    fn check_idle_without_members(&mut self) -> Result<(), Aborted> {
        let work = self.work();
        let mut wakeups = 0;
        let end = self.now + Millis::from(SESSION_MS);
        while let Some(at) =
            self.groups.machine.as_ref().and_then(|groups| groups.deadline()).filter(|at| *at < end)
        {
            self.apply(&Event::Wait((at - self.now).max(1)))?;
            wakeups += 1;
        }
        if self.work() > work || wakeups > 2 {
            let detail = format!("{} writes and {wakeups} wakeups in {SESSION_MS} ms", self.work() - work);
            self.report_for_group("busy-without-members", detail);
        }
        let retained = self.states.log.retained();
        if retained > PRUNED_RECORDS_MAX {
            self.faults
                .report("share-state-log-not-pruned", format!("{retained} records after 15 idle minutes"));
        }
        Ok(())
    }
}
