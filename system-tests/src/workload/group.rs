//! Members of a consumer group, each a real client on a thread of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext, Rebalance};
use rdkafka::message::Message as _;

use super::history::{Clock, Read, highest};
use super::reader;
use super::record::Stamp;
use super::threads::join_or_detach;

const POLL: Duration = Duration::from_millis(50);

/// A running consumer group. Dropping it makes the members leave.
pub struct Group {
    shared: Arc<Shared>,
    members: Vec<JoinHandle<()>>,
}

struct Shared {
    clock: Clock,
    read: Mutex<Vec<Read>>,
    count: AtomicU64,
    stop: AtomicBool,
}

impl Group {
    /// Starts `members` members that read `topic` from its beginning and commit as they go.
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
        let shared = Arc::new(Shared {
            clock,
            read: Mutex::default(),
            count: AtomicU64::new(0),
            stop: AtomicBool::new(false),
        });
        let members = (0..members)
            .map(|number| {
                let consumer: BaseConsumer<Assignments> = reader::client(bootstrap)
                    .set("group.id", group)
                    .set("client.id", format!("member-{number}"))
                    .set("auto.commit.interval.ms", "500")
                    .set("session.timeout.ms", "10000")
                    .set("heartbeat.interval.ms", "500")
                    .create_with_context(Assignments::default())
                    .context("making a member")?;
                consumer.subscribe(&[topic])?;
                let shared = Arc::clone(&shared);
                std::thread::Builder::new()
                    .name(format!("member-{number}"))
                    .spawn(move || {
                        read(number, &consumer, &shared);
                        leave(consumer);
                    })
                    .context("starting a member's thread")
            })
            .collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Self { shared, members })
    }

    /// The number of records that the members have read.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.shared.count.load(Ordering::Relaxed)
    }

    /// The highest offset that a member has read, by partition.
    pub(crate) fn last_offsets(&self) -> BTreeMap<i32, i64> {
        highest(self.shared.read.lock().iter().map(|read| (read.partition, read.offset)))
    }

    /// Makes the members leave, and hands over what they read.
    #[must_use]
    pub fn stop(mut self) -> Vec<Read> {
        self.leave();
        std::mem::take(&mut *self.shared.read.lock())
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

/// Has a member leave its group, without waiting for it: that takes as long as the group has no coordinator.
pub(super) fn leave<C: ConsumerContext + 'static>(consumer: BaseConsumer<C>) {
    std::thread::spawn(move || drop(consumer));
}

/// Counts a member's assignments.
#[derive(Default)]
pub(super) struct Assignments(AtomicU32);

impl Assignments {
    pub(super) fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

impl ClientContext for Assignments {}

impl ConsumerContext for Assignments {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, _: &Rebalance<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn read(number: u32, consumer: &BaseConsumer<Assignments>, shared: &Shared) {
    while !shared.stop.load(Ordering::Relaxed) {
        let Some(Ok(message)) = consumer.poll(POLL) else { continue };
        let read = Read {
            reader: number,
            assignment: consumer.context().count(),
            partition: message.partition(),
            offset: message.offset(),
            stamp: message.payload().and_then(Stamp::decode),
            read_at: shared.clock.now(),
        };
        shared.read.lock().push(read);
        shared.count.fetch_add(1, Ordering::Relaxed);
    }
}
