//! Runs a state machine as the broker does: one round of appends is in flight at a time, and timers fire only
//! between rounds.

use coordinator::journal::{AppendError, Content, CoordinatorShard, Entry, Millis};

use super::plan::Health;
use crate::log::Log;

/// The bit mask that selects every batch in flight.
pub(super) const ALL: u8 = u8::MAX;

pub(super) struct Shard<M: CoordinatorShard> {
    /// `None` while no broker is the coordinator.
    pub(super) machine: Option<M>,
    pub(super) log: Log,
    pub(super) health: Health,
    /// The number of batches that the state machine has submitted, used to check that it becomes idle. Batches that
    /// hold only tombstones are not counted, because even an idle coordinator writes those when offsets expire.
    pub(super) writes: usize,
    in_flight: Vec<Entry<M::Then>>,
    /// The start time of the current round of appends, if one is running. With `Health::Lagging`, a round can run
    /// while `in_flight` is empty, to simulate appends by other clients.
    round_began_at: Option<Millis>,
}

impl<M: CoordinatorShard> Shard<M> {
    pub(super) fn new(machine: M) -> Self {
        Self {
            machine: Some(machine),
            log: Log::default(),
            health: Health::Healthy,
            writes: 0,
            in_flight: Vec::new(),
            round_began_at: None,
        }
    }

    /// Starts a round of appends if none is in flight, and completes it unless the log is slow. Returns whether a
    /// round completed.
    pub(super) fn run(&mut self, now: Millis, after_append: impl FnMut(&M)) -> bool {
        let Some(machine) = &mut self.machine else { return false };
        let is_lagging = matches!(self.health, Health::Lagging(_));
        if self.round_began_at.is_none() || (self.in_flight.is_empty() && !is_lagging) {
            self.round_began_at = None;
            if machine.deadline().is_some_and(|at| at <= now) {
                machine.tick(now);
            }
            self.in_flight = machine.take_entries();
            self.writes += self.in_flight.iter().filter(|entry| !has_only_tombstones(&entry.content)).count();
        }
        let began_at = *self.round_began_at.get_or_insert(now);
        match self.health {
            Health::Lagging(time_ms) if now - began_at < time_ms => return false,
            Health::Lagging(_) => {}
            _ if self.in_flight.is_empty() => {
                self.round_began_at = None;
                return false;
            }
            Health::Slow => return false,
            Health::Healthy | Health::Failing => {}
        }
        self.end_round(if self.health == Health::Failing { ALL } else { 0 }, now, after_append);
        true
    }

    /// Completes the appends in flight. `refused` is a repeating bit mask of the batches that fail. `after_append`
    /// is called after each batch, in log order.
    pub(super) fn end_round(&mut self, refused: u8, now: Millis, mut after_append: impl FnMut(&M)) {
        let Some(machine) = &mut self.machine else { return };
        self.round_began_at = None;
        for (at, entry) in self.in_flight.drain(..).enumerate() {
            let succeeds = refused & (1 << (at % 8)) == 0;
            let appended =
                if succeeds { Ok(self.log.write(entry.content)) } else { Err(AppendError::Unavailable) };
            machine.appended(entry.then, appended, now);
            after_append(machine);
        }
    }

    /// Simulates a coordinator crash by dropping the state machine and its pending replies. The first `surviving`
    /// in-flight batches still reach the log.
    pub(super) fn stop(&mut self, surviving: usize) {
        self.machine = None;
        self.round_began_at = None;
        for entry in self.in_flight.drain(..).take(surviving) {
            self.log.write(entry.content);
        }
    }

    /// Starts a coordinator by replaying the log into the new state machine `empty`. Does nothing if a coordinator is
    /// already running.
    pub(super) fn start(&mut self, empty: M, now: Millis) {
        self.machine.get_or_insert_with(|| self.log.load(empty, now));
    }
}

fn has_only_tombstones(content: &Content) -> bool {
    matches!(content, Content::Records(_, records) if records.iter().all(|record| record.value.is_none()))
}
