//! The state of a run on the main thread, and what is done to its cluster.

mod damage;
mod disasters;
mod disk_errors;
pub(crate) mod ending;
mod faults;
mod health;
pub(crate) mod log;
mod nodes;
mod operator;
mod placements;
mod second_process;
mod settling;
pub(crate) mod steps;
pub(crate) mod view;
mod watcher;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;

use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use crate::check::offsets::Offsets;
use crate::check::records::{Partition, Records};
use crate::check::retries::Retries;
use crate::check::{Kind, Validity};
use crate::clients::ClientId;
use crate::clients::session::Coordinator;
use crate::os::clock;
use crate::plan::{NodeId, Plan, Trigger};
use crate::random::Random;
use view::View;

/// The machine of the operator's commands. Each node's has the node's id.
const ADMIN: usize = 0;
/// The host of the plan's clients.
pub(crate) const CLIENTS: usize = 10;
/// The host of the simulator's own requests, whose links do not fail.
const OBSERVER: usize = 11;

pub(crate) const BROKER_PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9093;

pub(crate) fn address(host: usize) -> IpAddr {
    [10, 0, 0, if host == ADMIN { 100 } else { host as u8 }].into()
}

pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) random: RefCell<Random>,
    pub(crate) records: RefCell<Records>,
    pub(crate) offsets: RefCell<Offsets>,
    pub(crate) retries: RefCell<Retries>,
    pub(crate) share_validity: Cell<Validity>,
    pub(crate) clients: RefCell<Clients>,
    pub(crate) health: RefCell<health::Health>,
    /// Whether the faults have ended.
    pub(crate) is_ending: Cell<bool>,
    nodes: RefCell<BTreeMap<NodeId, nodes::Node>>,
    /// The latest metadata of a broker without a fault.
    view: RefCell<View>,
    placements: RefCell<placements::Placements>,
    awaited: RefCell<Option<(Trigger, oneshot::Sender<NodeId>)>>,
    triggering: Cell<NodeId>,
    /// Notified when `nodes` or `health` has changed.
    changed: Notify,
}

/// What the running clients report.
#[derive(Default)]
pub(crate) struct Clients {
    pub(crate) tasks: BTreeMap<ClientId, JoinHandle<()>>,
    /// When each last did all that it is meant to do.
    pub(crate) succeeded_ms: BTreeMap<ClientId, u64>,
    pub(crate) last_errors: BTreeMap<ClientId, String>,
    /// The partitions that each member of a group owns.
    pub(crate) assignments: BTreeMap<ClientId, Vec<i32>>,
    pub(crate) coordinated_by: BTreeMap<usize, (Coordinator, String)>,
    /// When a share group fetched and accepted the record at an offset.
    pub(crate) accepted_ms: BTreeMap<(String, Partition, i64), (u64, u64)>,
}

impl World {
    pub(crate) fn new(plan: Plan, random: Random) -> Self {
        Self {
            random: random.into(),
            records: Records::new(&plan.topics).into(),
            offsets: RefCell::default(),
            retries: RefCell::default(),
            share_validity: Cell::default(),
            clients: RefCell::default(),
            health: RefCell::default(),
            is_ending: Cell::new(false),
            nodes: RefCell::default(),
            view: RefCell::default(),
            placements: RefCell::default(),
            awaited: RefCell::default(),
            triggering: Cell::new(1),
            changed: Notify::new(),
            plan,
        }
    }

    pub(crate) fn sabotages(&self, kind: Kind) -> bool {
        self.plan.sabotage == Some(kind)
    }

    pub(crate) fn on_request(&self, client: usize, api: i16, node: NodeId) {
        self.fire(node, |trigger| *trigger == Trigger::Request { client, api });
    }

    /// Notes that a producer has sent a node several batches without waiting for a response.
    pub(crate) fn on_pipelined(&self, node: NodeId) {
        self.node(node, |node| node.pipelines += 1);
    }

    /// Lets the offsets' check know which ones may have expired by now.
    pub(crate) fn note_expiry(&self) {
        let retention_ms = self.plan.cluster.number("offsets.retention.minutes") * 60_000;
        self.offsets.borrow_mut().expired_before_ms =
            clock::wall_ms() + 2 * self.records.borrow().skew_ms_max - retention_ms;
    }

    fn partitions(&self) -> Vec<Partition> {
        self.records.borrow().histories.keys().copied().collect()
    }

    fn fire(&self, node: NodeId, is_met: impl Fn(&Trigger) -> bool) {
        if let Some((_, waiting)) = self.awaited.borrow_mut().take_if(|(trigger, _)| is_met(trigger)) {
            let _ = waiting.send(node);
        }
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            self.changed.notified().await;
        }
    }

    fn draw<T>(&self, draw: impl FnOnce(&mut Random) -> T) -> T {
        draw(&mut self.random.borrow_mut())
    }
}

async fn within<T>(duration_ms: u64, work: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(std::time::Duration::from_millis(duration_ms), work).await.ok()
}
