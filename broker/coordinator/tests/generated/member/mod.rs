//! A simulated group member of any protocol. It sends requests only when the test plan tells it to, and handles
//! responses immediately, so that the checks always see each member's current view of its assignment.

mod classic;
mod heartbeat;
mod streams;

use coordinator::group::{Client, Groups, StreamsHeartbeatResult, Topics};
use coordinator::journal::Millis;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, JoinGroupResponse, ShareGroupHeartbeatResponse, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use wire::messages::streams::TaskIds;

use super::fault::Faults;
use super::plan::{MemberSetup, Protocol, TopicSet};
use super::topics::{self, Partitions};

pub(super) const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 15_000;

#[derive(Debug)]
enum Pending {
    Join(Receiver<JoinGroupResponse>),
    Sync(Receiver<SyncGroupResponse>),
    Consumer(Receiver<ConsumerGroupHeartbeatResponse>),
    Share(Receiver<ShareGroupHeartbeatResponse>),
    Streams(Receiver<StreamsHeartbeatResult>),
}

#[derive(Debug)]
pub(super) struct Member {
    index: usize,
    pub(super) setup: MemberSetup,
    /// The number of member ids that this member has used. The count goes into each id's prefix to keep runs
    /// deterministic: otherwise the random suffix of a classic member id could decide how members sort.
    ids: usize,
    pub(super) process: Option<Process>,
    pub(super) is_muted: bool,
}

/// The in-memory state of a running member, which is lost when the member crashes.
#[derive(Debug, Default)]
pub(super) struct Process {
    pub(super) id: StrBytes,
    pub(super) instance_id: Option<StrBytes>,
    /// The member epoch, or the generation.
    pub(super) epoch: i32,
    pub(super) owned: Partitions,
    pending: Option<Pending>,
    sent_at: Millis,
    /// The subscription when the last request was sent.
    sent_topics: TopicSet,
    /// The send time of the last successful request: a lower bound on when the coordinator renewed the session.
    confirmed_at: Option<Millis>,
    /// Whether the coordinator has received a full heartbeat, so that the next heartbeat can omit unchanged fields.
    is_known: bool,
    /// Whether the member has acknowledged its latest assignment to the coordinator.
    has_reported: bool,
    classic: classic::State,
    /// The generation of its last SyncGroup.
    synced_generation: Option<i32>,
    tasks: Vec<TaskIds>,
}

impl Member {
    pub(super) fn new(index: usize, mut setup: MemberSetup) -> Self {
        if setup.protocol == Protocol::Streams {
            setup.topics = streams::SOURCES;
        }
        Self { index, setup, ids: 0, process: None, is_muted: false }
    }

    /// Returns the member's running process if its last successful request is so recent that its session cannot have
    /// expired.
    pub(super) fn in_session(&self, now: Millis) -> Option<&Process> {
        let is_recent = |at: Millis| now - at < SESSION_MS.into();
        self.process.as_ref().filter(|process| process.confirmed_at.is_some_and(is_recent))
    }

    /// The send time of the member's in-flight request, if there is one.
    pub(super) fn waits_since(&self) -> Option<Millis> {
        self.process.as_ref().filter(|process| process.pending.is_some()).map(|process| process.sent_at)
    }

    /// The partitions that the group must assign because this member subscribes to them.
    pub(super) fn wanted(&self, cluster: &dyn Topics) -> Partitions {
        let is_missing = |name| cluster.by_name(name).is_none();
        if self.setup.protocol == Protocol::Streams && topics::names(self.setup.topics).any(is_missing) {
            return Partitions::new();
        }
        topics::partitions(self.setup.topics, cluster)
    }

    pub(super) fn subscribe(&mut self, topics: TopicSet) {
        // Ignore the change for streams members, whose topology is fixed, and for static classic members. As in
        // Kafka, restarting a static classic member with a new subscription triggers no rebalance, so it would never
        // be assigned its new topics.
        let is_static_classic = self.setup.is_static && matches!(self.setup.protocol, Protocol::Classic(..));
        if self.setup.protocol != Protocol::Streams && !is_static_classic {
            self.setup.topics = topics;
        }
    }

    /// Sends the member's next request, unless the member is muted or is still waiting for a response.
    pub(super) fn step(&mut self, groups: &mut Groups, cluster: &dyn Topics, now: Millis) {
        if self.is_muted {
            return;
        }
        if self.process.is_none() {
            self.start();
        }
        let Some(process) = self.process.as_mut().filter(|process| process.pending.is_none()) else { return };
        process.sent_at = now;
        let topics = self.setup.topics;
        if self.setup.repeats_fields && !matches!(self.setup.protocol, Protocol::Classic(..)) {
            process.is_known = false;
        }
        match self.setup.protocol {
            Protocol::Classic(claimed, actual) => {
                self.ids += 1;
                let client =
                    Client { id: format!("m{}.{}", self.index, self.ids).into(), ..Client::default() };
                process.step_classic(
                    classic::Subscription { topics, claimed, actual },
                    client,
                    groups,
                    cluster,
                );
            }
            Protocol::Consumer => process.send_consumer(topics, false, groups),
            Protocol::Pattern => process.send_consumer(topics, true, groups),
            Protocol::Share => process.send_share(topics, groups),
            Protocol::Streams => process.send_streams(groups),
        }
    }

    fn start(&mut self) {
        self.ids += 1;
        let mut process = Process::default();
        if !matches!(self.setup.protocol, Protocol::Classic(..)) {
            process.id = format!("m{}.{}", self.index, self.ids).into();
        }
        if self.setup.is_static && self.setup.protocol != Protocol::Share {
            process.instance_id = Some(format!("instance{}", self.index).into());
        }
        self.process = Some(process);
    }

    /// Sends a leave request, and exits without waiting for the response.
    pub(super) fn leave(&mut self, groups: Option<&mut Groups>, now: Millis) {
        let Some((mut process, groups)) = self.process.take().zip(groups) else { return };
        process.sent_at = now;
        process.epoch = if process.instance_id.is_some() { -2 } else { -1 };
        match self.setup.protocol {
            Protocol::Classic(..) => process.leave_classic(groups),
            Protocol::Consumer | Protocol::Pattern => process.send_consumer(self.setup.topics, false, groups),
            Protocol::Share => process.send_share(self.setup.topics, groups),
            Protocol::Streams => process.send_streams(groups),
        }
    }

    pub(super) fn disconnect(&mut self) {
        if let Some(process) = &mut self.process
            && process.pending.take().is_some()
        {
            process.is_known = false;
        }
    }

    /// Handles the response, if it has come.
    pub(super) fn poll(&mut self, cluster: &dyn Topics, faults: &mut Faults) {
        let Some(process) = &mut self.process else { return };
        let handled = match &mut process.pending {
            None => return,
            Some(Pending::Join(response)) => response.try_recv().map(|it| process.joined(it)),
            Some(Pending::Sync(response)) => response.try_recv().map(|it| process.synced(it, cluster)),
            Some(Pending::Consumer(response)) => response.try_recv().map(|it| process.handle_consumer(it)),
            Some(Pending::Share(response)) => response.try_recv().map(|it| process.handle_share(it)),
            Some(Pending::Streams(response)) => {
                response.try_recv().map(|it| process.handle_streams(it.response, cluster))
            }
        };
        if handled == Err(TryRecvError::Empty) {
            return;
        }
        process.pending = None;
        process.is_known = handled == Ok(Ok(()));
        match handled {
            Ok(Ok(())) => self.check_subscription(cluster, faults),
            Ok(Err(error)) => self.handle_error(error, faults),
            Err(_) => faults.report("heartbeat-dropped", format!("member {} gets no response", self.index)),
        }
    }

    fn handle_error(&mut self, error: ResponseError, faults: &mut Faults) {
        use ResponseError::*;

        let Some(process) = &mut self.process else { return };
        let is_classic = matches!(self.setup.protocol, Protocol::Classic(..));
        match error {
            CoordinatorNotAvailable | UnreleasedInstanceId => {}
            MemberIdRequired | RebalanceInProgress | IllegalGeneration if is_classic => {}
            UnknownMemberId | FencedMemberEpoch => {
                let id = if is_classic { StrBytes::default() } else { process.id.clone() };
                *process = Process { id, instance_id: process.instance_id.clone(), ..Process::default() };
            }
            // These errors are fatal to a client, so restart the application.
            GroupIdNotFound | InconsistentGroupProtocol | FencedInstanceId => self.start(),
            // The coordinator rejects a streams heartbeat that reports a task which does not exist. That is expected
            // if the task's topic was recreated with fewer partitions, so restart the member instead of reporting a
            // violation.
            InvalidRequest if self.setup.protocol == Protocol::Streams => self.start(),
            _ => faults.report("unexpected-error", format!("member {} gets {error:?}", self.index)),
        }
    }

    /// Checks that the member is not assigned a topic from which its heartbeat unsubscribed.
    fn check_subscription(&self, cluster: &dyn Topics, faults: &mut Faults) {
        let name = match self.setup.protocol {
            Protocol::Consumer => "consumer-keeps-unsubscribed-topic",
            Protocol::Share => "share-member-keeps-unsubscribed-topic",
            Protocol::Classic(..) | Protocol::Pattern | Protocol::Streams => return,
        };
        let Some(process) = &self.process else { return };
        let unsubscribed = topics::partitions(!process.sent_topics, cluster);
        if let Some(partition) = process.owned.intersection(&unsubscribed).next() {
            faults.report(name, format!("{} still has {:?}", process.id, topics::named(*partition, cluster)));
        }
    }
}

fn check_code(error_code: i16) -> Result<(), ResponseError> {
    ResponseError::try_from_code(error_code).map_or(Ok(()), Err)
}
