//! Broker heartbeat sessions. They exist only in the active controller's memory, so a newly elected controller gives
//! every broker a full session timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::ids::{BrokerId, Offset, TopicId};

use super::epoch_floor::EpochFloors;
use super::expired_isr::ExpiredIsrs;
use super::log_history::LogHistory;
use super::log_report::LogReport;

/// The state from a broker's last heartbeat.
#[derive(Clone, Debug, Default)]
struct Session {
    at: Duration,
    /// The metadata offset that the broker has applied.
    applied: Offset,
    /// The metadata offset at which controlled shutdown moved this broker's leaderships. The other brokers must
    /// reach that offset before this broker shuts down.
    moved: Option<Offset>,
    /// The broker's latest reports of log ends and missing logs. They are dropped with the session, since the logs
    /// may differ after a restart.
    logs: BTreeMap<(TopicId, i32), LogReport>,
    histories: BTreeMap<(TopicId, i32), LogHistory>,
    /// Whether the session was extended since the last heartbeat.
    is_extended: bool,
    /// Whether the session began when the controller became active, and has had no heartbeat.
    is_inherited: bool,
    /// When the broker was last found dead without being fenced for it.
    dead_at: Option<Duration>,
}

/// The heartbeat sessions of the brokers.
#[derive(Clone, Debug)]
pub struct Sessions {
    timeout: Duration,
    contacts: BTreeMap<BrokerId, Session>,
    /// Whether an inherited session has had a heartbeat.
    has_survivor: bool,
    /// Whether a pause set by the `movements.held` config may have kept a reassignment from completing. Initially
    /// true, so that a new controller checks.
    pub(super) has_held_reassignments: bool,
    /// Set when the controller becomes active.
    pub(super) epoch_floors: EpochFloors,
    pub(super) expired_isrs: ExpiredIsrs,
}

impl Sessions {
    /// Creates an empty set of sessions. A session expires, and its broker is fenced, after `timeout` without a
    /// heartbeat.
    #[must_use]
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            contacts: BTreeMap::new(),
            has_survivor: false,
            has_held_reassignments: true,
            epoch_floors: EpochFloors::default(),
            expired_isrs: ExpiredIsrs::default(),
        }
    }

    /// Begins a session for each of the brokers, and forgets all others.
    pub fn restart(&mut self, brokers: impl Iterator<Item = BrokerId>, now: Duration) {
        let session = Session { at: now, is_inherited: true, ..Session::default() };
        self.contacts = brokers.map(|broker| (broker, session.clone())).collect();
        self.has_survivor = false;
        self.has_held_reassignments = true;
        self.expired_isrs = ExpiredIsrs::default();
    }

    pub(super) fn record_heartbeat(&mut self, broker: BrokerId, applied: Offset, now: Duration) {
        let contact = self.contacts.entry(broker).or_default();
        (contact.at, contact.applied, contact.is_extended) = (now, applied, false);
        self.has_survivor |= std::mem::take(&mut contact.is_inherited);
    }

    pub(super) fn note_dead(&mut self, broker: BrokerId, now: Duration) {
        self.contacts.entry(broker).and_modify(|contact| contact.dead_at = Some(now));
    }

    pub(super) fn dead_at(&self, broker: BrokerId) -> Option<Duration> {
        self.contacts.get(&broker)?.dead_at
    }

    /// Whether the broker is one of those that the controller has inherited, and none of them has sent a heartbeat.
    pub(super) fn is_silent_with_all(&self, broker: BrokerId) -> bool {
        !self.has_survivor && self.contacts.get(&broker).is_some_and(|contact| contact.is_inherited)
    }

    /// Gives each session at least half a timeout from `now`, because the controller has not been listening. A session
    /// is extended once for each heartbeat, so that a controller that is always slow still fences dead brokers.
    pub(super) fn extend(&mut self, now: Duration) {
        let at = now.saturating_sub(self.timeout / 2);
        for contact in self.contacts.values_mut().filter(|contact| !contact.is_extended && contact.at < at) {
            (contact.at, contact.is_extended) = (at, true);
        }
    }

    /// Advances a broker's applied offset from one of its metadata fetches.
    pub(super) fn note_applied(&mut self, broker: BrokerId, applied: Offset) {
        if let Some(contact) = self.contacts.get_mut(&broker) {
            contact.applied = contact.applied.max(applied);
        }
    }

    /// Replaces a broker's stored log reports, and returns whether they changed.
    pub(super) fn replace_log_reports(
        &mut self,
        broker: BrokerId,
        reports: &[LogReport],
        histories: Vec<LogHistory>,
    ) -> bool {
        let Some(contact) = self.contacts.get_mut(&broker) else { return false };
        contact.histories = histories.into_iter().map(|history| (history.id(), history)).collect();
        let logs = reports.iter().map(|report| ((report.topic, report.partition), *report)).collect();
        std::mem::replace(&mut contact.logs, logs) != contact.logs
    }

    pub(super) fn log_report(&self, broker: BrokerId, partition: (TopicId, i32)) -> Option<&LogReport> {
        self.contacts.get(&broker)?.logs.get(&partition)
    }

    pub(super) fn log_history(&self, broker: BrokerId, partition: (TopicId, i32)) -> Option<&LogHistory> {
        self.contacts.get(&broker)?.histories.get(&partition)
    }

    pub(super) fn end(&mut self, broker: BrokerId) {
        self.contacts.remove(&broker);
    }

    pub(super) fn is_alive(&self, broker: BrokerId, now: Duration) -> bool {
        self.contacts.get(&broker).is_some_and(|contact| now.saturating_sub(contact.at) < self.timeout)
    }

    /// Returns the metadata offset at which controlled shutdown moved leadership off `broker`. The first call records
    /// `offset` as that value.
    pub(super) fn moved_at(&mut self, broker: BrokerId, offset: Offset) -> Offset {
        *self.contacts.entry(broker).or_default().moved.get_or_insert(offset)
    }

    /// Whether every one of these brokers has applied the metadata up to `offset`.
    pub(super) fn have_applied(&self, mut brokers: impl Iterator<Item = BrokerId>, offset: Offset) -> bool {
        brokers.all(|broker| self.contacts.get(&broker).is_none_or(|contact| contact.applied >= offset))
    }

    /// The brokers whose sessions have expired.
    #[must_use]
    pub fn expired(&self, now: Duration) -> Vec<BrokerId> {
        let is_late = |contact: &Session| now.saturating_sub(contact.at) >= self.timeout;
        self.contacts.iter().filter(|(_, contact)| is_late(contact)).map(|(broker, _)| *broker).collect()
    }

    /// The time at which the next session expires.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Duration> {
        self.contacts.values().map(|contact| contact.at + self.timeout).min()
    }
}
