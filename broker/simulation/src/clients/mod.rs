//! The clients. Each speaks the wire protocol, and tells the checks what it sends and sees.

pub(crate) mod committer;
pub(crate) mod consumer;
mod groups;
mod pipeline;
mod producer;
pub(crate) mod session;
mod transactions;

use crate::os::clock;
use crate::plan::{Guarantee, Role};
use crate::world::{CLIENTS, World};
use session::Session;

/// One of the plan's clients, and one of its copies.
pub(crate) type ClientId = (usize, usize);

/// Starts the clients at their times, or starts them again.
pub(crate) fn start(world: &'static World) {
    for index in 0..world.plan.clients.len() {
        start_one(world, index, 0);
    }
}

/// Kills all copies of a client, and starts them at once, for as long as the plan lets them live.
pub(crate) fn restart(world: &'static World, index: usize) {
    stop_if(world, |other| other == index);
    start_one(world, index, clock::now_ms() as i64 - world.plan.clients[index].start_ms as i64);
}

pub(crate) fn stop(world: &World) {
    stop_if(world, |_| true);
}

fn start_one(world: &'static World, index: usize, shift_ms: i64) {
    for copy in 0..world.plan.clients[index].copies {
        let task = tokio::task::spawn_local(run(world, (index, copy), shift_ms));
        world.clients.borrow_mut().tasks.insert((index, copy), task);
    }
}

fn stop_if(world: &World, is_selected: impl Fn(usize) -> bool) {
    let mut clients = world.clients.borrow_mut();
    clients.tasks.extract_if(.., |id, _| is_selected(id.0)).for_each(|(_, task)| task.abort());
    clients.succeeded_ms.retain(|id, _| !is_selected(id.0));
    clients.assignments.retain(|id, _| !is_selected(id.0));
}

async fn run(world: &'static World, id: ClientId, shift_ms: i64) {
    let client = &world.plan.clients[id.0];
    let stop = clock::instant(client.stop_ms.unwrap_or(u32::MAX.into()).saturating_add_signed(shift_ms));
    tokio::time::sleep_until(clock::instant(client.start_ms.saturating_add_signed(shift_ms))).await;
    if stop <= tokio::time::Instant::now() {
        return;
    }
    world.clients.borrow_mut().succeeded_ms.insert(id, 0);
    let mut session = Session::new(world, CLIENTS, Some(id));
    let work = async {
        match client.role {
            Role::Producer { guarantee: Guarantee::Transactional { version, timeout_ms }, .. } => {
                transactions::run(&mut session, version, timeout_ms).await;
            }
            Role::Producer { guarantee: Guarantee::Idempotent, .. } if client.in_flight_max > 1 => {
                pipeline::run(&mut session).await;
            }
            Role::Producer { guarantee, .. } => producer::run(&mut session, guarantee).await,
            Role::Consumer { reads_committed, rack, fetch_bytes_max } => {
                consumer::run(&mut session, consumer::Options { reads_committed, rack, fetch_bytes_max })
                    .await;
            }
            Role::Committer { group_id_bytes } => committer::run(&mut session, group_id_bytes).await,
            Role::Member { group, protocol, is_static, rebalance_timeout_ms, unknown_topics } => {
                let member = groups::Member::new(id, group, is_static, rebalance_timeout_ms, unknown_topics);
                groups::run(&mut session, member, protocol).await;
            }
        }
    };
    let _ = tokio::time::timeout_at(stop, work).await;
    let mut clients = world.clients.borrow_mut();
    clients.succeeded_ms.remove(&id);
    clients.assignments.remove(&id);
}
