//! Runs a consumer group. Each member is a librdkafka client on its own thread.

mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext, Rebalance};
use rdkafka::error::KafkaResult;
use rdkafka::message::Message as _;
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};

use super::consumption::{Commit, Consumption};
use super::history::{Clock, Read};
use super::reader;
use super::record::Stamp;
use super::share::ShareConsumer;
use super::subscription::poll_subscribed;
use super::threads::join_or_detach;

const POLL: Duration = Duration::from_millis(50);

/// The protocol of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupType {
    /// The classic protocol, in which the group leader assigns the partitions.
    #[default]
    Classic,
    /// The coordinator assigns the partitions (KIP-848).
    Consumer,
    /// A share group, whose members acquire individual records instead of owning partitions (KIP-932).
    Share,
    /// The coordinator assigns the tasks of a topology (KIP-1071).
    Streams,
}

impl GroupType {
    /// Every type that the runner's client can join.
    pub const ALL: &[Self] = &[Self::Classic, Self::Consumer, Self::Share, Self::Streams];

    /// Kafka's name of the type.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// A running group. Dropping it makes the members leave.
pub struct Group {
    pub(crate) id: String,
    pub(crate) group_type: GroupType,
    pub(crate) size: u32,
    shared: Arc<Shared>,
    members: Vec<JoinHandle<()>>,
}

struct Shared {
    clock: Clock,
    consumption: Mutex<Consumption>,
    stop: AtomicBool,
}

impl Group {
    /// Starts `members` members of a classic group that read `topic` from its beginning and commit as they
    /// go.
    ///
    /// # Errors
    /// When the client refuses its settings.
    pub fn start(
        bootstrap: &str,
        group: &str,
        topic: &str,
        members: u32,
        clock: Clock,
    ) -> anyhow::Result<Self> {
        Self::start_as(GroupType::Classic, bootstrap, group, topic, members, clock)
    }

    /// Starts a group of any type. For a share group, the caller must configure the start offset.
    pub(crate) fn start_as(
        group_type: GroupType,
        bootstrap: &str,
        id: &str,
        topic: &str,
        size: u32,
        clock: Clock,
    ) -> anyhow::Result<Self> {
        let shared = Arc::new(Shared { clock, consumption: Mutex::default(), stop: AtomicBool::new(false) });
        let mut group = Self { id: id.into(), group_type, size, shared, members: Vec::new() };
        for number in 0..size {
            let mut config = client(group_type, bootstrap);
            config.set("group.id", id).set("client.id", format!("member-{number}"));
            let member =
                Member { number, assignments: Assignments::default(), shared: Arc::clone(&group.shared) };

            let thread = std::thread::Builder::new().name(format!("member-{number}"));
            let thread = if group_type == GroupType::Share {
                let consumer = ShareConsumer::subscribe(&config, topic).context("making a member")?;
                thread.spawn(move || read_shared(consumer, &member))
            } else if group_type == GroupType::Streams {
                let consumer = config.create().context("making a member")?;
                let member = streams::StreamsMember::new(member, consumer, bootstrap, id, topic)?;
                thread.spawn(move || member.run())
            } else {
                let consumer: BaseConsumer<_> =
                    config.create_with_context(member).context("making a member")?;
                consumer.subscribe(&[topic])?;
                let topic = topic.to_owned();
                thread.spawn(move || read(consumer, &topic))
            };
            group.members.push(thread.context("starting a member's thread")?);
        }
        Ok(group)
    }

    /// The number of records that the members have read.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.shared.consumption.lock().count()
    }

    /// The highest offset that a member has read, by partition.
    pub(crate) fn last_offsets(&self) -> BTreeMap<i32, i64> {
        self.shared.consumption.lock().last_offsets().clone()
    }

    /// Inspects the members' reads so far. The members are blocked meanwhile.
    pub(crate) fn inspect<T>(&self, look: impl FnOnce(&Consumption) -> T) -> T {
        look(&self.shared.consumption.lock())
    }

    /// Makes the members leave, and returns their reads.
    #[must_use]
    pub fn stop(self) -> Vec<Read> {
        self.finish().reads().collect()
    }

    /// Like [`Self::stop`], but also returns the members' offset commits.
    pub(crate) fn finish(mut self) -> Consumption {
        self.leave();
        std::mem::take(&mut *self.shared.consumption.lock())
    }

    fn leave(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        join_or_detach(&mut self.members);
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.leave();
    }
}

fn client(group_type: GroupType, bootstrap: &str) -> ClientConfig {
    let mut config = reader::client(bootstrap);
    config.set("auto.commit.interval.ms", "500");
    match group_type {
        GroupType::Classic => config.set("session.timeout.ms", "10000").set("heartbeat.interval.ms", "500"),
        GroupType::Consumer => config.set("group.protocol", "consumer"),
        GroupType::Streams => config.set("enable.auto.commit", "false"),
        // Remove the properties that librdkafka rejects for a share consumer.
        GroupType::Share => config
            .remove("auto.offset.reset")
            .remove("isolation.level")
            .remove("fetch.error.backoff.ms")
            .remove("fetch.queue.backoff.ms"),
    };
    config
}

/// Closes a consumer in the background, because leaving blocks while the group has no coordinator.
pub(super) fn leave(consumer: impl Send + 'static) {
    std::thread::spawn(move || drop(consumer));
}

/// Counts how many times a group member's partition assignment has changed.
#[derive(Default)]
pub(super) struct Assignments(AtomicU32);

impl Assignments {
    pub(super) fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    fn advance(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl ClientContext for Assignments {}

impl ConsumerContext for Assignments {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, _: &Rebalance<'_>) {
        self.advance();
    }
}

/// Records one member's reads, assignments and commits.
struct Member {
    number: u32,
    assignments: Assignments,
    shared: Arc<Shared>,
}

impl Member {
    fn is_stopped(&self) -> bool {
        self.shared.stop.load(Ordering::Relaxed)
    }

    fn record_read(&self, partition: i32, offset: i64, stamp: Option<Stamp>) {
        let assignment = self.assignments.count();
        let read_at = self.shared.clock.now();
        let read = Read { reader: self.number, assignment, partition, offset, stamp, read_at };
        self.shared.consumption.lock().add(&read);
    }
}

impl ClientContext for Member {}

impl ConsumerContext for Member {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        self.assignments.advance();
        if let Rebalance::Assign(assigned) = rebalance {
            let mut consumption = self.shared.consumption.lock();
            for element in assigned.elements() {
                consumption.assign(self.number, element.partition(), self.shared.clock.now());
            }
        }
    }

    fn commit_callback(&self, result: KafkaResult<()>, offsets: &TopicPartitionList) {
        let done_at = self.shared.clock.now();
        let commits = offsets.elements().into_iter().filter_map(|element| {
            let Offset::Offset(offset) = element.offset() else { return None };
            let is_acknowledged = result.is_ok() && element.error().is_ok();
            Some(Commit { partition: element.partition(), offset, is_acknowledged, done_at })
        });
        self.shared.consumption.lock().commits.extend(commits);
    }
}

fn read(consumer: BaseConsumer<Member>, topic: &str) {
    let member = consumer.context();
    while !member.is_stopped() {
        if let Ok(Some(message)) = poll_subscribed(&consumer, topic, POLL) {
            member.record_read(message.partition(), message.offset(), Stamp::of(&message));
        }
    }
    leave(consumer);
}

fn read_shared(mut consumer: ShareConsumer, member: &Member) {
    while !member.is_stopped() {
        consumer.poll(POLL, |partition, offset, stamp| {
            // Offset order is checked only within one assignment. A share group guarantees no order, so treat each
            // record as a new assignment, which disables that check.
            member.assignments.advance();
            member.record_read(partition, offset, stamp);
        });
    }
    leave(consumer);
}
