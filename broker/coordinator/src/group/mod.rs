//! Consumer groups: those of one partition of `__consumer_offsets`.
//!
//! [`Groups`] is a state machine without I/O. It asks for records to be appended, and what it tells of them
//! is true only once the log has them.

mod classic;
mod commit;
mod config;
mod consumer;
mod convert;
mod expire;
mod kind;
mod offsets;
mod replay;
mod sessions;
mod settings;
mod share;
mod shared;
mod streams;
mod subscription;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, ProducerId, TopicPartition};
use wire::records::group::{GroupRecord, ObsoleteGroupRecord};
use wire::records::streams_group::StreamsGroupRecord;

use crate::journal::{
    Appended, Content, CoordinatorShard, Entry, Millis, Producer, Record, Reply, owned_text,
};
use crate::timers::Timers;

pub use classic::{Client, Join, refusal};
pub use commit::Commit;
pub use config::GroupConfig;
pub use consumer::{Heartbeat as ConsumerHeartbeat, Topic, TopicFilter, Topics};
pub use offsets::CommittedOffset;
pub use settings::{MigrationPolicy, ProtocolSettings, StreamsSettings};
pub use share::{Heartbeat as ShareHeartbeat, PersisterOperation, PersisterRequest};
pub use streams::{
    Heartbeat as StreamsHeartbeat, HeartbeatResult as StreamsHeartbeatResult, StreamsError, StreamsStatus,
    check_streams_heartbeat, summarize,
};

use classic::{Assignments, ClassicGroup};
use commit::PendingCommit;
use kind::{Group, Kind};

/// The epoch of a new group with server-side assignment, before any member has subscribed.
const FIRST_EPOCH: i32 = 1;

/// The action to take once a group's records are committed. It is opaque outside [`Groups`].
#[derive(Debug)]
pub struct PostCommit(Step);

#[derive(Debug)]
pub(crate) enum Step {
    /// Nothing: memory was ahead, and what is lost comes again with the next record.
    Nothing,
    /// A static member is back under a new id.
    Replaced { reply: Reply<JoinGroupResponse>, answer: JoinGroupResponse },
    /// The members of a classic group can have what their leader has decided.
    Assigned { group_id: StrBytes, generation: i32, assignments: Assignments },
    /// A consumer group is what its members have made of it.
    Changed { group_id: StrBytes, change: consumer::Change },
    /// A share group is what its members and operators have made of it.
    Shared { group_id: StrBytes, change: share::Change },
    /// A streams group has changed.
    Streams { group_id: StrBytes, change: streams::Change },
    /// The oldest of [`Groups::pending_commits`] is written.
    Committed { reply: Reply<Result<(), ResponseError>> },
    /// The group's former type is out of the log, and `then` is due for the records behind its tombstones.
    Retyped { group_id: StrBytes, then: Box<PostCommit> },
    /// A transaction has ended here.
    Ended { producer: ProducerId, committed: bool, reply: Reply<Result<(), ResponseError>> },
    /// Offsets are gone, and the group with them where it has a tombstone too.
    Forgotten {
        group_id: StrBytes,
        offsets: Vec<TopicPartition>,
        with_group: bool,
        reply: Option<Reply<Result<(), ResponseError>>>,
    },
}

/// The context of each step of a group's state machine.
pub(crate) struct Context<'a> {
    pub(crate) now: Millis,
    /// The time for what is stored.
    pub(crate) wall: Millis,
    pub(crate) config: &'a GroupConfig,
    pub(crate) topics: &'a dyn Topics,
    entries: &'a mut Vec<Entry<PostCommit>>,
    persister_requests: &'a mut Vec<PersisterRequest>,
}

impl Context<'_> {
    /// Asks the broker to do something; the group is told when it is done.
    pub(crate) fn send(&mut self, persister_request: PersisterRequest) {
        self.persister_requests.push(persister_request);
    }

    /// Asks for records to be appended; `step` continues from there.
    pub(crate) fn append(&mut self, records: Vec<impl Into<Record>>, step: Step) {
        self.entries.push(entry(None, records, step));
    }
}

fn entry(producer: Option<Producer>, records: Vec<impl Into<Record>>, step: Step) -> Entry<PostCommit> {
    debug_assert!(!records.is_empty(), "the log refuses a batch without records");
    Entry {
        content: Content::Records(producer, records.into_iter().map(Into::into).collect()),
        then: PostCommit(step),
    }
}

macro_rules! into_records {
    ($($type:ty),*) => {$(
        impl From<$type> for Record {
            fn from(record: $type) -> Self {
                let (key, value) = record.encode();
                Self { key, value }
            }
        }
    )*};
}

into_records!(GroupRecord, ObsoleteGroupRecord, StreamsGroupRecord);

/// Whether a field is present and has nothing but white space, which Kafka takes for empty.
#[must_use]
pub fn is_blank(text: Option<&StrBytes>) -> bool {
    text.is_some_and(|text| text.chars().all(|character| character <= ' '))
}

/// The groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Groups {
    config: Arc<GroupConfig>,
    topics: Arc<dyn Topics>,
    groups: BTreeMap<StrBytes, Group>,
    timers: Timers<StrBytes>,
    /// When expired offsets are next looked for.
    expiry_at: Millis,
    wall_offset_ms: Millis,
    entries: Vec<Entry<PostCommit>>,
    /// In the order of their entries. Whatever deletes offsets must take them into account.
    pending_commits: VecDeque<PendingCommit>,
    persister_requests: Vec<PersisterRequest>,
    /// The groups that have an obsolete record in the log, while it is replayed.
    obsolete: BTreeSet<StrBytes>,
}

impl Groups {
    /// Without groups: the log is to be replayed.
    #[must_use]
    pub fn new(config: Arc<GroupConfig>, topics: Arc<dyn Topics>, now: Millis) -> Self {
        let expiry_at = now + config.offsets_retention_check_interval_ms;
        Self {
            config,
            topics,
            groups: BTreeMap::new(),
            timers: Timers::default(),
            expiry_at,
            wall_offset_ms: 0,
            entries: Vec::new(),
            pending_commits: VecDeque::new(),
            persister_requests: Vec::new(),
            obsolete: BTreeSet::new(),
        }
    }

    /// JoinGroup. The response comes when the group's next generation begins.
    pub fn join(&mut self, join: Join, reply: Reply<JoinGroupResponse>, now: Millis) {
        let request = &join.request;
        let timeouts_ms = self.config.session_timeout_min_ms..=self.config.session_timeout_max_ms;
        let error = if request.group_id.is_empty() {
            ResponseError::InvalidGroupId
        } else if !timeouts_ms.contains(&request.session_timeout_ms) {
            ResponseError::InvalidSessionTimeout
        } else if !request.member_id.is_empty() && !self.groups.contains_key(&request.group_id.0) {
            ResponseError::UnknownMemberId
        } else {
            let group_id = self.group(&request.group_id, now).id.clone();
            return self.step(&group_id, now, |group, context| {
                group.become_classic_if_empty(context);
                match &mut group.kind {
                    Kind::Classic(group) => group.join(join, reply, context),
                    Kind::Consumer(group) => group.join(join, reply, context),
                    Kind::Share(_) | Kind::Streams(_) => {
                        let error = ResponseError::InconsistentGroupProtocol;
                        reply.send(refusal(join.request.member_id, error));
                    }
                }
            });
        };
        reply.send(refusal(join.request.member_id, error));
    }

    /// SyncGroup. The response comes when the log has the leader's assignment.
    pub fn sync(&mut self, request: SyncGroupRequest, reply: Reply<SyncGroupResponse>, now: Millis) {
        let refused = |error: ResponseError| SyncGroupResponse::default().with_error_code(error.code());
        let group_id = request.group_id.0.clone();
        if !self.groups.contains_key(&group_id) {
            return reply.send(refused(ResponseError::UnknownMemberId));
        }
        self.step(&group_id, now, |group, context| match &mut group.kind {
            Kind::Classic(group) => group.sync(request, reply, context),
            Kind::Consumer(group) => reply.send(group.sync(&request, context).unwrap_or_else(refused)),
            Kind::Share(_) | Kind::Streams(_) => reply.send(refused(ResponseError::UnknownMemberId)),
        });
    }

    /// Heartbeat.
    ///
    /// # Errors
    /// The error that tells the member to continue the rebalance or to rejoin.
    pub fn heartbeat(&mut self, request: &HeartbeatRequest, now: Millis) -> Result<(), ResponseError> {
        let mut outcome = Err(ResponseError::UnknownMemberId);
        self.step(&request.group_id.0, now, |group, context| {
            outcome = match &mut group.kind {
                Kind::Classic(group) => group.heartbeat(request, context.now),
                Kind::Consumer(group) => group.classic_heartbeat(request, context),
                Kind::Share(_) | Kind::Streams(_) => Err(ResponseError::UnknownMemberId),
            };
        });
        outcome
    }

    /// LeaveGroup, for one member.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn leave(
        &mut self,
        group_id: &StrBytes,
        member: &MemberIdentity,
        now: Millis,
    ) -> Result<(), ResponseError> {
        let mut outcome = Err(ResponseError::UnknownMemberId);
        self.step(group_id, now, |group, context| {
            outcome = match &mut group.kind {
                Kind::Classic(group) => group.leave(member, context),
                Kind::Consumer(group) => group.leave(member, context),
                Kind::Share(_) | Kind::Streams(_) => Err(ResponseError::UnknownMemberId),
            };
        });
        outcome
    }

    /// ConsumerGroupHeartbeat. The response comes when the log has what the member has changed.
    pub fn consumer_heartbeat(&mut self, heartbeat: ConsumerHeartbeat, now: Millis) {
        self.consumer_heartbeat_with(heartbeat, TopicFilter::default(), now);
    }

    /// The same from a member that may not see every topic. As in Kafka, the group's regular expressions are
    /// resolved with the filter of the member that sent the last heartbeat.
    pub fn consumer_heartbeat_with(
        &mut self,
        heartbeat: ConsumerHeartbeat,
        filter: TopicFilter,
        now: Millis,
    ) {
        let group_id = heartbeat.request.group_id.0.clone();
        if heartbeat.request.member_epoch == 0 {
            self.group(&group_id, now);
        } else if !self.groups.contains_key(&group_id) {
            return heartbeat.refuse(ResponseError::GroupIdNotFound, "there is no such group");
        }
        let joins = heartbeat.request.member_epoch == 0;
        self.step(&group_id, now, |group, context| match group.as_consumer(joins, context) {
            Some(group) => group.heartbeat(heartbeat, filter, context),
            None => heartbeat.refuse(ResponseError::GroupIdNotFound, "the group is not a consumer group"),
        });
        self.remove_if_unheard_of(&group_id);
    }

    /// DescribeGroups, for one group.
    #[must_use]
    pub fn describe(&self, group_id: &StrBytes) -> Option<DescribedGroup> {
        self.classic(group_id).map(ClassicGroup::describe)
    }

    /// ConsumerGroupDescribe, for one group.
    #[must_use]
    pub fn describe_consumer_group(&self, group_id: &StrBytes) -> Option<DescribedConsumerGroup> {
        match &self.groups.get(group_id)?.kind {
            Kind::Consumer(group) => Some(group.describe(&*self.topics)),
            Kind::Classic(_) | Kind::Share(_) | Kind::Streams(_) => None,
        }
    }

    /// Kafka's error message for describing a group that is missing, or is not of the type `kind`.
    #[must_use]
    pub fn not_found_message(&self, group_id: &StrBytes, kind: &str) -> String {
        if self.groups.contains_key(group_id) {
            format!("Group {group_id} is not a {kind} group.")
        } else {
            format!("Group {group_id} not found.")
        }
    }

    /// ListGroups.
    pub fn list(&self) -> impl Iterator<Item = ListedGroup> {
        self.groups.values().map(Group::list)
    }

    fn group(&mut self, group_id: &StrBytes, now: Millis) -> &mut Group {
        let wall = now + self.wall_offset_ms;
        self.groups.entry(owned_text(group_id)).or_insert_with_key(|id| Group::new(id.clone(), wall))
    }

    fn remove_if_unheard_of(&mut self, group_id: &StrBytes) {
        if self.groups.get(group_id).is_some_and(Group::is_unheard_of) {
            self.groups.remove(group_id);
        }
    }

    fn classic(&self, group_id: &StrBytes) -> Option<&ClassicGroup> {
        match &self.groups.get(group_id)?.kind {
            Kind::Classic(group) => Some(group),
            Kind::Consumer(_) | Kind::Share(_) | Kind::Streams(_) => None,
        }
    }

    fn step_classic(
        &mut self,
        group_id: &StrBytes,
        now: Millis,
        step: impl FnOnce(&mut ClassicGroup, &mut Context<'_>),
    ) {
        self.step(group_id, now, |group, context| {
            if let Kind::Classic(group) = &mut group.kind {
                step(group, context);
            }
        });
    }

    /// Takes a step in a group, if there is one, and sees to it that the group is looked at in time.
    fn step(&mut self, group_id: &StrBytes, now: Millis, step: impl FnOnce(&mut Group, &mut Context<'_>)) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let own = self.topics.settings_of(group_id, &self.config);
        let (config, topics) = (own.as_ref().unwrap_or(&self.config), &*self.topics);
        let first_entry = self.entries.len();
        let (entries, persister_requests) = (&mut self.entries, &mut self.persister_requests);
        let mut context =
            Context { now, wall: now + self.wall_offset_ms, config, topics, entries, persister_requests };
        step(group, &mut context);
        group.restore_if_unwritten();
        group.downgrade_if_all_classic(&mut context);
        self.entries.iter_mut().skip(first_entry).for_each(|entry| group.remove_former_type_with(entry));
        if let Some(at) = group.deadline() {
            self.timers.set(&group.id, at);
        }
    }
}

impl CoordinatorShard for Groups {
    type Then = PostCommit;

    fn replay(&mut self, record: Record, at: Offset, producer: Option<ProducerId>, now: Millis) {
        if let Err(error) = self.replay_bytes(&record, at, producer, now) {
            tracing::error!(%at, %error, "skipping an unreadable group record");
        }
    }

    fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        self.groups.values_mut().for_each(|group| group.offsets.end_transaction(producer, committed));
    }

    fn loaded(&mut self, now: Millis) {
        self.begin(now);
    }

    fn set_wall_offset(&mut self, offset_ms: Millis) {
        self.wall_offset_ms = offset_ms;
    }

    fn tick(&mut self, now: Millis) {
        while let Some(group_id) = self.timers.next_due(now) {
            self.step(&group_id, now, Group::tick);
        }
        if self.expiry_at <= now {
            self.expiry_at = now + self.config.offsets_retention_check_interval_ms;
            self.expire_offsets(now + self.wall_offset_ms);
        }
    }

    fn deadline(&self) -> Option<Millis> {
        Some(self.timers.next_at().map_or(self.expiry_at, |at| at.min(self.expiry_at)))
    }

    fn take_entries(&mut self) -> Vec<Entry<PostCommit>> {
        std::mem::take(&mut self.entries)
    }

    fn appended(&mut self, then: PostCommit, appended: Appended, now: Millis) {
        match then.0 {
            Step::Nothing => {}
            Step::Replaced { reply, answer } => match appended {
                Ok(_) => reply.send(answer),
                Err(error) => reply.send(refusal(answer.member_id, error.into())),
            },
            Step::Assigned { group_id, generation, assignments } => {
                let assigned = |group: &mut ClassicGroup, context: &mut Context<'_>| {
                    group.assigned(generation, assignments, appended, context);
                };
                self.step_classic(&group_id, now, assigned);
            }
            Step::Changed { group_id, change } => self.step(&group_id, now, |group, context| {
                if let Kind::Consumer(group) = &mut group.kind {
                    group.changed(change, appended, context);
                }
            }),
            Step::Shared { group_id, change } => {
                self.step_share(&group_id, now, |group, context| group.changed(change, appended, context));
                self.remove_if_unheard_of(&group_id);
            }
            Step::Streams { group_id, change } => {
                self.step(&group_id, now, |group, context| {
                    if let Kind::Streams(group) = &mut group.kind {
                        group.changed(change, appended, context);
                    }
                });
                self.remove_if_unheard_of(&group_id);
            }
            Step::Committed { reply } => reply.send(self.committed(appended, now)),
            Step::Retyped { group_id, then } => {
                if let Some(group) = self.groups.get_mut(&group_id).filter(|_| appended.is_ok()) {
                    group.former_tombstones.clear();
                }
                self.appended(*then, appended, now);
            }
            Step::Ended { producer, committed, reply } => {
                if appended.is_ok() {
                    self.end_transaction(producer, committed);
                }
                reply.send(appended.map(|_| ()).map_err(ResponseError::from));
            }
            Step::Forgotten { group_id, offsets, with_group, reply } => {
                let outcome = self.forgotten(&group_id, &offsets, with_group, appended);
                reply.into_iter().for_each(|reply| reply.send(outcome));
            }
        }
    }

    fn has_errands(&self) -> bool {
        !self.persister_requests.is_empty()
    }
}

/// The former name of [`PersisterRequest`].
#[deprecated(note = "renamed to `PersisterRequest`")]
pub type Errand = PersisterRequest;

/// The former name of [`PostCommit`].
#[deprecated(note = "renamed to `PostCommit`")]
pub type Then = PostCommit;

#[deprecated(note = "renamed to `PersisterOperation`")]
pub use self::PersisterOperation as ErrandKind;
