//! The group coordinator for one partition of `__consumer_offsets`.
//!
//! [`Groups`] is a state machine without I/O. It handles each request against the latest state, including uncommitted
//! writes, and delays the response until those writes are committed.

mod classic;
mod commit;
mod config;
mod consumer;
mod convert;
mod describe;
mod driver;
mod expire;
mod kind;
mod members;
mod offsets;
mod replay;
mod runtime;
mod settings;
mod share;
mod shared;
mod streams;
mod subscription;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;
use wire::batch::HEADER_BYTES;
use wire::ids::{Offset, ProducerId};
use wire::records::group::{GroupRecord, ObsoleteGroupRecord};
use wire::records::streams_group::StreamsGroupRecord;

use crate::journal::{
    AppendError, Appended, Content, CoordinatorShard, Entry, Millis, Producer, Record, Reply,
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

pub use crate::deprecated::group::*;

use driver::{Group, ResultReply};
use kind::Kind;
use runtime::Runtime;

/// The epoch of a new group with server-side assignment, before any member has subscribed.
const FIRST_EPOCH: i32 = 1;

/// The action to take once a group's records are committed. It is opaque outside [`Groups`].
#[derive(Debug)]
pub struct PostCommit(Step);

#[derive(Debug)]
enum Step {
    /// No follow-up action is needed.
    Nothing,
    /// Completes the in-flight write of the group's state.
    State { group_id: StrBytes },
    /// Completes the oldest pending write of the group's offsets.
    Offsets { group_id: StrBytes, producer: Option<ProducerId>, reply: Option<ResultReply> },
    /// A transaction marker was written for `producer`. Each group in `group_ids` has the marker at the front of its
    /// queue of in-flight offset writes, and must now be given the outcome.
    Marker { producer: ProducerId, group_ids: Vec<StrBytes>, reply: ResultReply },
}

/// The context of each step of a group's state machine.
pub(crate) struct Context<'a> {
    pub(crate) now: Millis,
    /// The wall-clock time, for stored timestamps.
    pub(crate) wall: Millis,
    /// The room for records in one batch.
    pub(crate) records_bytes_max: usize,
    pub(crate) config: &'a GroupConfig,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) runtime: &'a mut Runtime,
    persister_requests: &'a mut Vec<PersisterRequest>,
}

impl Context<'_> {
    /// Ends the expired sessions, and returns the ids of those that `is_member`. It returns only as many as one batch
    /// can remove; the others stay due.
    pub(crate) fn take_expired(
        &mut self,
        group_id: &StrBytes,
        is_member: impl Fn(&StrBytes) -> bool,
    ) -> Vec<StrBytes> {
        self.runtime.sessions.take_expired(group_id, self.now, self.records_bytes_max / 2, is_member)
    }

    /// Queues a persister request for the broker to send.
    pub(crate) fn send(&mut self, persister_request: PersisterRequest) {
        self.persister_requests.push(persister_request);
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

/// Whether a field is present and has nothing but white space, which Kafka treats as empty.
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
    /// The time of the next check for expired offsets.
    expiry_at: Millis,
    wall_offset_ms: Millis,
    /// The room for records in one batch.
    records_bytes_max: usize,
    entries: Vec<Entry<PostCommit>>,
    /// For each producer, the groups in which it may have pending transactional offset commits.
    transactions: BTreeMap<ProducerId, BTreeSet<StrBytes>>,
    persister_requests: Vec<PersisterRequest>,
    /// The groups for which log replay found an obsolete record type. Those records get tombstones after loading.
    obsolete: BTreeSet<StrBytes>,
}

impl Groups {
    /// An empty shard, ready for log replay.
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
            records_bytes_max: usize::MAX,
            entries: Vec::new(),
            transactions: BTreeMap::new(),
            persister_requests: Vec::new(),
            obsolete: BTreeSet::new(),
        }
    }

    /// Handles `JoinGroup`. The response is sent when the group's next generation begins.
    pub fn join(&mut self, join: Join, reply: Reply<JoinGroupResponse>, now: Millis) {
        let request = &join.request;
        let timeouts_ms = self.config.session_timeout_min_ms..=self.config.session_timeout_max_ms;
        let error = if request.group_id.is_empty() {
            ResponseError::InvalidGroupId
        } else if !timeouts_ms.contains(&request.session_timeout_ms) {
            ResponseError::InvalidSessionTimeout
        } else if !request.member_id.is_empty() && self.find(&request.group_id).is_none() {
            ResponseError::UnknownMemberId
        } else {
            let group_id = request.group_id.0.clone();
            let group = self.find_or_create(&group_id, now);
            group.is_visible |= matches!(group.kind, Kind::Classic(_));
            self.step(&group_id, now, |kind, context| kind.join(join, reply, context));
            return;
        };
        reply.send(refusal(join.request.member_id, error));
    }

    /// Handles `SyncGroup`, and responds once the leader's assignment is committed.
    pub fn sync(&mut self, request: SyncGroupRequest, reply: Reply<SyncGroupResponse>, now: Millis) {
        let refused = |error: ResponseError| SyncGroupResponse::default().with_error_code(error.code());
        let group_id = request.group_id.0.clone();
        if !self.groups.contains_key(&group_id) {
            return reply.send(refused(ResponseError::UnknownMemberId));
        }
        self.step(&group_id, now, |kind, context| match kind {
            Kind::Classic(group) => group.sync(request, reply, context),
            Kind::Consumer(group) => group.sync(&request, reply, context),
            Kind::Share(_) | Kind::Streams(_) => reply.send(refused(ResponseError::UnknownMemberId)),
        });
    }

    /// Handles a classic Heartbeat request. The caller must await [`Self::after_changes`] before it responds.
    ///
    /// # Errors
    /// The error that tells the member to continue the rebalance or to rejoin.
    pub fn heartbeat(&mut self, request: &HeartbeatRequest, now: Millis) -> Result<(), ResponseError> {
        let outcome = self.step(&request.group_id.0, now, |kind, context| match kind {
            Kind::Classic(group) => group.heartbeat(request, context.now),
            Kind::Consumer(group) => group.classic_heartbeat(request, context),
            Kind::Share(_) | Kind::Streams(_) => Err(ResponseError::UnknownMemberId),
        });
        outcome.unwrap_or(Err(ResponseError::UnknownMemberId))
    }

    /// Handles `LeaveGroup` for one member. The caller must await [`Self::after_changes`] before it responds.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn leave(
        &mut self,
        group_id: &StrBytes,
        member: &MemberIdentity,
        now: Millis,
    ) -> Result<(), ResponseError> {
        let outcome = self.step(group_id, now, |kind, context| match kind {
            Kind::Classic(group) => group.leave(member, context),
            Kind::Consumer(group) => group.leave(member, context),
            Kind::Share(_) | Kind::Streams(_) => Err(ResponseError::UnknownMemberId),
        });
        outcome.unwrap_or(Err(ResponseError::UnknownMemberId))
    }

    /// Handles `ConsumerGroupHeartbeat`, and responds once the resulting changes are committed.
    pub fn consumer_heartbeat(&mut self, heartbeat: ConsumerHeartbeat, now: Millis) {
        self.consumer_heartbeat_with(heartbeat, TopicFilter::default(), now);
    }

    /// Like [`Self::consumer_heartbeat`], for a member that may not see every topic. As in Kafka, the group's
    /// regular expressions are resolved with the filter of the member that sent the last heartbeat.
    pub fn consumer_heartbeat_with(
        &mut self,
        heartbeat: ConsumerHeartbeat,
        filter: TopicFilter,
        now: Millis,
    ) {
        let group_id = heartbeat.request.group_id.0.clone();
        if heartbeat.request.member_epoch == 0 {
            self.find_or_create(&group_id, now);
        } else if self.find(&group_id).is_none() {
            return heartbeat.refuse(ResponseError::GroupIdNotFound, "there is no such group");
        }
        self.step(&group_id, now, |kind, context| kind.consumer_heartbeat(heartbeat, filter, context));
        self.remove_if_unused(&group_id);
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
        for group_id in self.transactions.remove(&producer).unwrap_or_default() {
            if let Some(group) = self.groups.get_mut(&group_id) {
                group.offsets.end_transaction(producer, committed);
            }
        }
    }

    fn loaded(&mut self, now: Millis) {
        self.begin(now);
    }

    fn set_wall_offset(&mut self, offset_ms: Millis) {
        self.wall_offset_ms = offset_ms;
    }

    fn set_batch_bytes_max(&mut self, bytes: usize) {
        self.records_bytes_max = bytes.saturating_sub(HEADER_BYTES);
    }

    fn tick(&mut self, now: Millis) {
        for group_id in self.timers.take_due(now) {
            self.step(&group_id, now, Kind::tick);
        }
        // A group that is due again waits for the next tick, so that no timeout can keep the shard from other work.
        for group_id in self.timers.take_due(now) {
            self.timers.set(&group_id, now + 1);
        }
        if self.expiry_at <= now {
            self.expiry_at = now + self.config.offsets_retention_check_interval_ms;
            self.expire_offsets(now);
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
            Step::State { group_id } => self.state_written(&group_id, appended, now),
            Step::Offsets { group_id, producer, reply } => {
                if reply.is_none() && appended == Err(AppendError::TooLarge) {
                    tracing::warn!(group = %group_id, "cannot delete an offset: its key exceeds max.message.bytes");
                }
                self.offsets_written(&group_id, appended);
                producer.into_iter().filter(|_| appended.is_err()).for_each(|it| self.prune_transaction(it));
                reply.into_iter().for_each(|reply| reply.send(appended.map(drop).map_err(Into::into)));
            }
            Step::Marker { producer, group_ids, reply } => {
                group_ids.iter().for_each(|group_id| self.offsets_written(group_id, appended));
                self.prune_transaction(producer);
                reply.send(appended.map(drop).map_err(Into::into));
            }
        }
    }

    fn has_errands(&self) -> bool {
        !self.persister_requests.is_empty()
    }
}
