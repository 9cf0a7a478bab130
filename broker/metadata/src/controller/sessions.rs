//! Broker heartbeat sessions. They exist only in the active controller's memory, so a newly elected controller gives
//! every broker a full session timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::ids::{BrokerId, Offset, TopicId};

use super::epoch_floor::EpochFloors;
use super::inherited_isr::InheritedIsrs;
use super::log_history::LogHistory;
use super::log_report::LogReport;
use crate::image::MetadataImage;

/// The state from a broker's last heartbeat.
#[derive(Clone, Debug, Default)]
struct Session {
    at: Duration,
    began_at: Duration,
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
    /// When the broker was last found dead without being fenced for it.
    dead_at: Option<Duration>,
}

impl Session {
    fn new(now: Duration) -> Self {
        Self { at: now, began_at: now, ..Self::default() }
    }
}

/// The heartbeat sessions of the brokers.
#[derive(Clone, Debug)]
pub struct Sessions {
    timeout: Duration,
    contacts: BTreeMap<BrokerId, Session>,
    /// When the sessions that this controller has inherited expire. Until then they can keep new processes out.
    inherited_until: Duration,
    /// Whether a pause set by the `movements.held` config may have kept a reassignment from completing. Initially
    /// true, so that a new controller checks.
    pub(super) has_held_reassignments: bool,
    /// Set when the controller becomes active.
    pub(super) epoch_floors: EpochFloors,
    pub(super) inherited_isrs: InheritedIsrs,
}

impl Sessions {
    /// Creates an empty set of sessions. A session expires, and its broker is fenced, after `timeout` without a
    /// heartbeat.
    #[must_use]
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            contacts: BTreeMap::new(),
            inherited_until: Duration::ZERO,
            has_held_reassignments: true,
            epoch_floors: EpochFloors::default(),
            inherited_isrs: InheritedIsrs::default(),
        }
    }

    /// Begins a session for each of the brokers, and forgets all others.
    pub fn restart(&mut self, brokers: impl Iterator<Item = BrokerId>, now: Duration) {
        self.contacts = brokers.map(|broker| (broker, Session::new(now))).collect();
        self.inherited_until = now + self.timeout;
        self.inherited_isrs = InheritedIsrs::new(self.contacts.keys().copied());
        self.has_held_reassignments = true;
    }

    /// Takes over the brokers and partitions of `image` from the previous active controller.
    pub fn inherit(&mut self, image: &MetadataImage, now: Duration) {
        // Clients are also sent to a fenced broker without a working directory, until its session expires.
        let alive = image.brokers().filter(|broker| !broker.fenced || broker.is_full());
        self.restart(alive.map(|broker| broker.id), now);
        self.inherited_isrs.note_leaderless(image);
    }

    pub(super) fn record_heartbeat(&mut self, broker: BrokerId, applied: Offset, now: Duration) {
        let contact = self.contacts.entry(broker).or_insert_with(|| Session::new(now));
        (contact.at, contact.applied, contact.is_extended) = (now, applied, false);
        contact.dead_at = None;
    }

    pub(super) fn note_dead(&mut self, broker: BrokerId, now: Duration) {
        self.contacts.entry(broker).and_modify(|contact| contact.dead_at = Some(now));
    }

    pub(super) fn dead_at(&self, broker: BrokerId) -> Option<Duration> {
        self.contacts.get(&broker)?.dead_at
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

    /// When a broker that was started together with these could have registered.
    pub(super) fn expected_with(&self, brokers: impl Iterator<Item = BrokerId>) -> Duration {
        let sessions = brokers.filter_map(|broker| self.contacts.get(&broker));
        sessions.map(|session| session.began_at).fold(self.inherited_until, Duration::max)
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
