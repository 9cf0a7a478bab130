//! Members of every kind of group. Each stays for a while, leaves, and joins again.

mod classic;
mod heartbeats;
mod share;

use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use super::ClientId;
use super::session::{Coordinator, Session, text};
use crate::check;
use crate::os::clock;
use crate::plan::Protocol;

pub(super) struct Member {
    group: String,
    id: StrBytes,
    instance_id: Option<StrBytes>,
    /// The generation of a classic member, and the member epoch of any other. It is 0 until it has joined.
    epoch: i32,
    rebalance_timeout_ms: i32,
    unknown_topics: usize,
    partitions: Vec<i32>,
    /// The topic of a share member's partitions. A new topic of that name has no share state until it is assigned.
    topic_id: Option<TopicId>,
    /// Whether its last heartbeat failed. The next one then has every field, so that it gets the assignment again.
    has_failed: bool,
}

impl Member {
    pub(super) fn new(
        id: ClientId,
        group: usize,
        is_static: bool,
        rebalance_timeout_ms: i32,
        unknown_topics: usize,
    ) -> Self {
        Self {
            group: format!("group{group}"),
            id: StrBytes::default(),
            instance_id: is_static.then(|| text(&format!("instance{}-{}", id.0, id.1))),
            epoch: 0,
            rebalance_timeout_ms,
            unknown_topics,
            partitions: Vec::new(),
            topic_id: None,
            has_failed: false,
        }
    }

    fn group_id(&self) -> GroupId {
        GroupId(text(&self.group))
    }

    fn reset(&mut self) {
        self.epoch = 0;
        self.partitions.clear();
    }
}

pub(super) async fn run(session: &mut Session, mut member: Member, protocol: Protocol) {
    let world = session.world;
    let id = session.id.unwrap_or_default();
    session.note_coordinator(Coordinator::Group, &member.group);
    if protocol != Protocol::Classic {
        member.id = text(&format!("member{:x}", session.random.next()));
    }
    loop {
        let leaves = member.epoch > 0 && !world.is_ending.get() && session.random.percent(4);
        let wait_ms = match session.coordinator(Coordinator::Group, &member.group).await {
            None => None,
            Some(node) => match protocol {
                Protocol::Classic => classic::step(session, node, &mut member, leaves).await,
                Protocol::Consumer => heartbeats::of_consumer(session, node, &mut member, leaves).await,
                Protocol::Share => heartbeats::of_share(session, node, &mut member, leaves).await,
                Protocol::Streams => heartbeats::of_streams(session, node, &mut member, leaves).await,
            },
        };
        member.has_failed = wait_ms.is_none();
        if leaves {
            member.reset();
        }
        world.clients.borrow_mut().assignments.insert(id, member.partitions.clone());
        match wait_ms {
            _ if leaves => clock::sleep(session.random.between(0, 40_000)).await,
            None => session.back_off().await,
            Some(wait_ms) => {
                let partition =
                    session.random.pick_any(&member.partitions).filter(|_| protocol == Protocol::Share);
                let has_consumed = match partition {
                    Some(partition) => share::consume(session, &member, partition).await.is_some(),
                    None => true,
                };
                if has_consumed {
                    session.note_success();
                    check::count(&format!("heartbeats of {protocol:?} members"));
                } else {
                    session.back_off().await;
                }
                clock::sleep(wait_ms).await;
            }
        }
    }
}
