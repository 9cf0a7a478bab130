//! Simulates share group delivery (partition leaders and consumer fetches), and checks it against a model.

mod leader;
mod persister;
mod records;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coordinator::group::Topics;
use coordinator::journal::Millis;
use coordinator::share::{AcknowledgeType, Acknowledgement, AcquireSize, Acquired, ShareStates};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

pub(super) use persister::{Persister, key};

use super::fault::Faults;
use super::plan::Setup;
use super::request::{Outcome, Request};
use super::topics::{Partition, Partitions};
use leader::Leader;
use records::Records;

/// A consumer's share session.
#[derive(Debug, Default)]
struct Session {
    partitions: BTreeSet<Partition>,
    acquired: VecDeque<(Partition, Acquired)>,
}

/// An Accept or Reject acknowledgement that is waiting for its response.
#[derive(Debug)]
struct Acknowledging {
    partition: Partition,
    range: Acquired,
    request: Request,
}

/// An admin request that resets the share group's progress, so that it consumes again from the given offsets.
#[derive(Debug)]
struct Restart {
    /// The new start offset of each partition. `None` resets every partition to its beginning.
    offsets: Option<BTreeMap<Partition, i64>>,
    request: Request,
}

#[derive(Debug)]
pub(super) struct Shares {
    setup: Setup,
    pub(super) persister: Persister,
    leaders: BTreeMap<Partition, Leader>,
    records: BTreeMap<Partition, Records>,
    sessions: BTreeMap<StrBytes, Session>,
    acknowledging: Vec<Acknowledging>,
    restarts: Vec<Restart>,
}

impl Shares {
    pub(super) fn new(setup: Setup) -> Self {
        Self {
            setup,
            persister: Persister::default(),
            leaders: BTreeMap::new(),
            records: BTreeMap::new(),
            sessions: BTreeMap::new(),
            acknowledging: Vec::new(),
            restarts: Vec::new(),
        }
    }

    pub(super) fn records(&mut self, partition: Partition) -> &mut Records {
        self.records.entry(partition).or_default()
    }

    pub(super) fn change_leader(&mut self, partition: Partition) {
        self.leaders.entry(partition).or_default().begin_epoch();
        self.records(partition).unlock_all();
    }

    pub(super) fn drop_deleted_topics(&mut self, cluster: &dyn Topics) {
        self.leaders.retain(|(topic_id, _), _| cluster.by_id(*topic_id).is_some());
    }

    pub(super) fn restarting(&mut self, offsets: Option<BTreeMap<Partition, i64>>, request: Request) {
        self.restarts.push(Restart { offsets, request });
    }

    /// Steps each simulated partition leader, and updates the expected record states from completed requests.
    /// Returns whether any leader made progress.
    pub(super) fn run(&mut self, mut states: Option<&mut ShareStates>, now: Millis) -> bool {
        let mut has_worked = false;
        for (partition, leader) in &mut self.leaders {
            let records = self.records.entry(*partition).or_default();
            has_worked |= leader.write(*partition, &mut self.persister, states.as_deref_mut(), now);
            if leader.deliveries().is_none() {
                records.unlock_all();
            }
        }
        for done in self.acknowledging.extract_if(.., |it| it.request.outcome() != Outcome::Pending) {
            if done.request.outcome() == Outcome::Done {
                self.records.entry(done.partition).or_default().acknowledged(done.range);
            }
        }
        while let Some(at) = self.restarts.iter().position(|it| it.request.outcome() != Outcome::Pending) {
            let restart = self.restarts.remove(at);
            self.restart(&restart);
        }
        has_worked
    }

    fn restart(&mut self, restart: &Restart) {
        let outcome = restart.request.outcome();
        if matches!(outcome, Outcome::Refused(ResponseError::NonEmptyGroup | ResponseError::GroupIdNotFound))
        {
            return;
        }
        let all = || self.records.keys().map(|partition| (*partition, 0)).collect();
        for (partition, start) in restart.offsets.clone().unwrap_or_else(all) {
            self.acknowledging.retain(|it| it.partition != partition);
            // Treat a failed offset reset as having an unknown outcome, because some of its writes may have
            // succeeded.
            self.records(partition).restart((outcome == Outcome::Done).then_some(start));
        }
    }

    /// Delivers share coordinator responses to the partition leaders, or errors if `succeeds` is false. Returns
    /// whether any was delivered.
    pub(super) fn deliver_responses(&mut self, succeeds: bool, now: Millis) -> bool {
        let mut has_delivered = false;
        for (partition, leader) in &mut self.leaders {
            let log_start = self.records.entry(*partition).or_default().log_start;
            has_delivered |= leader.receive(succeeds, &self.setup, log_start, now);
        }
        has_delivered
    }

    /// Prepares `partitions` for a member's fetch. A partition whose leader has already loaded its share state joins
    /// the member's share session. For any other partition, the leader starts loading the state.
    pub(super) fn open(
        &mut self,
        member_id: &StrBytes,
        partitions: &Partitions,
        states: &mut ShareStates,
        now: Millis,
    ) {
        let session = self.sessions.entry(member_id.clone()).or_default();
        for partition in partitions {
            let leader = self.leaders.entry(*partition).or_default();
            if leader.deliveries().is_some() && session.partitions.insert(*partition) {
                leader.close_if_state_epoch_changed(*partition, states);
            }
            leader.open(*partition, states, now);
        }
    }

    /// Simulates a `ShareFetch`, and returns whether the consumer received any records.
    pub(super) fn fetch(
        &mut self,
        member_id: &StrBytes,
        partitions: &Partitions,
        size: AcquireSize,
        now: Millis,
        faults: &mut Faults,
    ) -> bool {
        let mut has_acquired = false;
        for partition in partitions {
            let session = self.sessions.entry(member_id.clone()).or_default();
            let leader = self.leaders.entry(*partition).or_default();
            let records = self.records.entry(*partition).or_default();
            let Some(deliveries) = leader.deliveries().filter(|_| session.partitions.contains(partition))
            else {
                continue;
            };
            let acquired = leader::acquire(deliveries, records, member_id, size, now);
            let count: i64 = acquired.iter().map(|range| range.last.0 - range.first.0 + 1).sum();
            if size.is_limit_strict && count > size.records_max {
                faults.report("share-record-limit-exceeded", format!("{count} records for {size:?}"));
            }
            has_acquired |= count > 0;
            let is_poisoned = records.delivered(&acquired, member_id, &self.setup.limits, now, faults);
            session.acquired.extend(acquired.into_iter().map(|range| (*partition, range)));
            if is_poisoned {
                self.close_session(member_id);
                break;
            }
        }
        has_acquired
    }

    /// Simulates a `ShareAcknowledge` for the consumer's oldest acquired ranges, at most `ranges` of them.
    pub(super) fn acknowledge(
        &mut self,
        member_id: &StrBytes,
        kind: AcknowledgeType,
        ranges: usize,
        now: Millis,
    ) {
        let Some(session) = self.sessions.get_mut(member_id) else { return };
        for _ in 0..ranges.min(session.acquired.len()) {
            let Some((partition, range)) = session.acquired.pop_front() else { break };
            let Some(deliveries) = self.leaders.get_mut(&partition).and_then(Leader::deliveries) else {
                continue;
            };
            let acknowledgement = Acknowledgement { first: range.first, last: range.last, verdict: kind };
            let request =
                Request::send(|reply| deliveries.acknowledge(member_id, &[acknowledgement], reply, now));

            let records = self.records.entry(partition).or_default();
            match kind {
                AcknowledgeType::Renew => session.acquired.push_back((partition, range)),
                AcknowledgeType::Release => records.unlock(range, member_id),
                AcknowledgeType::Accept | AcknowledgeType::Reject => {
                    records.unlock(range, member_id);
                    records.processed(range);
                    self.acknowledging.push(Acknowledging { partition, range, request });
                }
            }
        }
    }

    /// Closes the sessions of the consumers that are gone.
    pub(super) fn retain_sessions(&mut self, is_present: impl Fn(&StrBytes) -> bool) {
        let gone: Vec<_> = self.sessions.keys().filter(|member_id| !is_present(member_id)).cloned().collect();
        gone.iter().for_each(|member_id| self.close_session(member_id));
    }

    /// A consumer's connection closes, which releases its records.
    pub(super) fn close_session(&mut self, member_id: &StrBytes) {
        for partition in self.sessions.remove(member_id).unwrap_or_default().partitions {
            if let Some(deliveries) = self.leaders.get_mut(&partition).and_then(Leader::deliveries) {
                deliveries.abandon(member_id);
            }
            self.records(partition).unlock_member(member_id);
        }
    }

    /// Checks that every record was processed, once fetches from these partitions return nothing more.
    pub(super) fn check_drained(&mut self, partitions: &Partitions, faults: &mut Faults) {
        if let Some(waiting) = self.acknowledging.first() {
            faults.report("share-acknowledgement-unanswered", format!("{:?}", waiting.range));
        }
        for partition in partitions {
            let records = self.records.entry(*partition).or_default();
            let Some(deliveries) = self.leaders.get_mut(partition).and_then(Leader::deliveries) else {
                faults.report("share-state-missing", format!("{partition:?} is assigned, and has no state"));
                continue;
            };
            match deliveries.next() {
                Some(next) if next.0 >= records.end() => records.check_all_processed(faults),
                next => faults.report(
                    "share-partition-stalls",
                    format!("nothing is delivered from {next:?}, and the log ends at {}", records.end()),
                ),
            }
        }
    }
}
