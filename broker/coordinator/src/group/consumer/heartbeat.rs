//! Applies a ConsumerGroupHeartbeat to the group's state.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_response as response;
use kafka_protocol::protocol::StrBytes;
use wire::ids::{TopicId, TopicName};

use crate::group::classic::Client;
use crate::group::{Context, FIRST_EPOCH};
use crate::journal::{AppendError, Millis, owned_text};

use super::assignor::{Assignment, Assignor, Partitions};
use super::classic_member::ClassicMetadata;
use super::filter::TopicFilter;
use super::pattern;
use super::state::{GroupState, Matches, Member, MemberState, STATIC_LEAVE_EPOCH, topics_hash};
use super::topics::Topics;

/// The special member epochs that a heartbeat carries to join the group or to leave it permanently.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The error code and message of a rejected heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatError(pub(crate) ResponseError, pub(crate) &'static str);

impl HeartbeatError {
    pub(crate) const UNKNOWN_MEMBER: Self =
        Self(ResponseError::UnknownMemberId, "the group has no such member");

    pub(crate) fn not_written(error: AppendError) -> Self {
        Self(error.into(), "the group's state could not be written")
    }
}

const UNKNOWN_ASSIGNOR: HeartbeatError =
    HeartbeatError(ResponseError::UnsupportedAssignor, "the assignor is not one of group.consumer.assignors");

type Outcome<T> = Result<T, HeartbeatError>;

/// The topics and assignors that a group's members may use.
pub(super) struct Policy<'a> {
    pub(super) filter: &'a TopicFilter,
    pub(super) assignors: &'a [&'a str],
}

/// The effect of a heartbeat on its member.
#[derive(Debug)]
pub(super) enum HeartbeatResult {
    /// The member is in the group, with this id.
    Present(StrBytes),
    /// The member has left, with this epoch.
    Left(i32),
}

impl GroupState {
    /// Applies a heartbeat. The state is unchanged on error.
    pub(super) fn apply_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        client: &Client,
        classic_metadata: Option<ClassicMetadata>,
        policy: &Policy<'_>,
        context: &Context<'_>,
    ) -> Outcome<HeartbeatResult> {
        if request.server_assignor.as_deref().is_some_and(|name| !policy.assignors.contains(&name)) {
            return Err(UNKNOWN_ASSIGNOR);
        }
        match request.member_epoch {
            JOIN_EPOCH => {
                self.join(request, client, classic_metadata, policy, context).map(HeartbeatResult::Present)
            }
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => {
                self.leave(request).map(|()| HeartbeatResult::Left(request.member_epoch))
            }
            _ => {
                let updated =
                    self.current_member(request)?.clone().updated(request, client, classic_metadata);
                self.put_member(
                    &request.member_id,
                    owned_text(&request.member_id),
                    updated,
                    policy,
                    context,
                )?;
                Ok(HeartbeatResult::Present(request.member_id.clone()))
            }
        }
    }

    fn join(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        client: &Client,
        classic_metadata: Option<ClassicMetadata>,
        policy: &Policy<'_>,
        context: &Context<'_>,
    ) -> Outcome<StrBytes> {
        let member_id = owned_text(&request.member_id);
        let same_instance =
            request.instance_id.as_ref().and_then(|instance_id| self.members.by_instance(instance_id));
        let former_id = same_instance.unwrap_or(&member_id).clone();
        let former = self.members.get(&former_id).map(|former| &**former);

        if former.is_none() && self.members.len() >= context.config.consumer_group_size_max {
            return Err(HeartbeatError(
                ResponseError::GroupMaxSizeReached,
                "the group has reached its maximum size",
            ));
        }
        // A new member may take over a `group.instance.id` only after the previous holder has left with epoch -2. The
        // classic protocol cannot send that epoch, so the takeover is always allowed if either member is classic.
        let is_held = |former: &Member| {
            former.epoch != STATIC_LEAVE_EPOCH
                && former.classic_metadata.is_none()
                && classic_metadata.is_none()
        };
        if former_id != member_id && former.is_some_and(is_held) {
            return Err(HeartbeatError(
                ResponseError::UnreleasedInstanceId,
                "another member has this group.instance.id",
            ));
        }

        let mut member = former.cloned().unwrap_or_default().updated(request, client, classic_metadata);
        // Reset the epoch of a static member that has restarted or is returning from a temporary leave. Any other
        // member that rejoins under its existing id keeps its epoch until it is reconciled.
        if former_id != member_id || member.epoch == STATIC_LEAVE_EPOCH {
            (member.epoch, member.previous_epoch) = (JOIN_EPOCH, JOIN_EPOCH);
        }
        self.put_member(&former_id, member_id.clone(), member, policy, context)?;
        Ok(member_id)
    }

    fn leave(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Outcome<()> {
        let member_id = self.identify(request)?.clone();
        if request.member_epoch != STATIC_LEAVE_EPOCH {
            self.remove(&member_id);
            return Ok(());
        }

        // Mark the static member as temporarily gone instead of removing it, so that it keeps its partitions until it
        // returns or its session expires.
        self.members.update(&member_id, |member| {
            member.epoch = STATIC_LEAVE_EPOCH;
            member.state = MemberState::Stable;
            member.revoking.clear();
            member.assignment_epochs = member.assigned.iter().map(|partition| (*partition, 0)).collect();
        });
        Ok(())
    }

    pub(super) fn remove(&mut self, member_id: &StrBytes) {
        if self.members.remove(member_id).is_some() {
            self.target.remove(member_id);
            self.epoch += 1;
            if self.members.is_empty() {
                (self.target_epoch, self.target_at) = (self.epoch, 0);
            }
        }
    }

    fn identify<'a>(&'a self, request: &'a ConsumerGroupHeartbeatRequest) -> Outcome<&'a StrBytes> {
        if let Some(instance_id) = &request.instance_id {
            let unknown =
                HeartbeatError(ResponseError::UnknownMemberId, "no member has this group.instance.id");
            if *self.members.by_instance(instance_id).ok_or(unknown)? != request.member_id {
                return Err(HeartbeatError(
                    ResponseError::FencedInstanceId,
                    "another member has this group.instance.id",
                ));
            }
        }
        if self.members.contains(&request.member_id) {
            Ok(&request.member_id)
        } else {
            Err(HeartbeatError::UNKNOWN_MEMBER)
        }
    }

    fn current_member(&self, request: &ConsumerGroupHeartbeatRequest) -> Outcome<&Member> {
        let member_id = self.identify(request)?;
        let member = self.members.get(member_id).ok_or(HeartbeatError::UNKNOWN_MEMBER)?;
        // After a lost response the member sends its previous epoch. Accept that if it owns only partitions
        // that are still assigned to it.
        let owned = owned_partitions(request);
        let is_behind = request.member_epoch == member.previous_epoch
            && owned.is_some_and(|owned| owned.is_subset(&member.assigned));
        if request.member_epoch == member.epoch || is_behind {
            Ok(member)
        } else {
            Err(HeartbeatError(
                ResponseError::FencedMemberEpoch,
                "the member is fenced: it must revoke its partitions and rejoin",
            ))
        }
    }

    /// Stores `member` in place of `former_id`. The ids differ if a static member has restarted.
    fn put_member(
        &mut self,
        former_id: &StrBytes,
        member_id: StrBytes,
        member: Member,
        policy: &Policy<'_>,
        context: &Context<'_>,
    ) -> Outcome<()> {
        if let Some(pattern) = &member.pattern
            && !self.patterns.contains_key(pattern)
        {
            let matches =
                Matches::find(pattern, &policy.filter.names(context.topics), context.topics, context.wall);
            let invalid = "the expression is not a valid RE2 pattern, or is too large";
            let matches = matches.ok_or(HeartbeatError(ResponseError::InvalidRegularExpression, invalid))?;
            self.patterns.insert(pattern.clone(), matches);
        }

        if self.epoch == 0 {
            (self.epoch, self.target_epoch) = (FIRST_EPOCH, FIRST_EPOCH);
        }

        let assignor = self.assignor(policy.assignors);
        let former = self.members.get(former_id).cloned().unwrap_or_default();
        let is_same = former.topics == member.topics && former.pattern == member.pattern;
        if *former_id != member_id {
            self.members.remove(former_id);
            if let Some(target) = self.target.remove(former_id) {
                self.target.insert(member_id.clone(), target);
            }
        }
        self.members.insert(member_id, member);
        if !is_same || self.assignor(policy.assignors) != assignor {
            self.epoch += 1;
        }
        Ok(())
    }

    /// Resolves the regex subscriptions again that a change since the metadata version `since` may affect. Only
    /// changed results are stored, which avoids needless log records. Returns whether `filter` hides a matching topic.
    pub(super) fn refresh_patterns(
        &mut self,
        since: i64,
        filter: &TopicFilter,
        topics: &dyn Topics,
        now: Millis,
    ) -> bool {
        let mut used: Vec<_> = self.members.patterns().cloned().collect();
        if !used.is_empty()
            && let Some(changed) = topics.names_changed_since(since)
        {
            used.retain(|pattern| matches_any(pattern, &changed));
        }
        if used.is_empty() {
            return false;
        }
        let (names, hidden) = filter.partition(topics);
        let hides_a_match = used.iter().any(|pattern| matches_any(pattern, &hidden));
        // Also resolve patterns that have no stored result. Logs written by Kafka can contain those, because Kafka
        // writes the member record before resolving its regex.
        for pattern in used {
            if let Some(found) = Matches::find(&pattern, &names, topics, now)
                && self.patterns.get(&pattern).is_none_or(|known| known.topics != found.topics)
            {
                self.patterns.insert(pattern, found);
            }
        }
        hides_a_match
    }

    /// Refreshes the hash of the subscribed topics' ids and partition counts. If the hash has changed, raises the
    /// group epoch to at least `epoch + 1`, which triggers a new target assignment. `epoch` is the group epoch before
    /// the current request, so one request does not bump it twice.
    pub(super) fn update_subscriptions(&mut self, epoch: i32, topics: &dyn Topics) {
        self.patterns.retain(|pattern, _| self.members.uses_pattern(pattern));
        let known = self.subscribed_topics().filter_map(|name| topics.by_name(name));
        let topics = known.map(|topic| (topic.id, topic.partitions)).collect();
        let topics_hash = topics_hash(&topics);
        if self.topics_hash != topics_hash {
            self.topics_hash = topics_hash;
            self.epoch = self.epoch.max(epoch + 1);
        }
    }

    /// Computes a new target assignment if the group epoch has advanced.
    pub(super) fn assign(&mut self, policy: &Policy<'_>, context: &Context<'_>) {
        if self.epoch <= self.target_epoch {
            return;
        }
        let present: Assignment =
            self.target.iter().map(|(id, partitions)| (id.clone(), Partitions::clone(partitions))).collect();
        let target = self.assignor(policy.assignors).assign(&self.spec(context.topics), &present);
        self.target = target.into_iter().map(|(id, partitions)| (id, Arc::new(partitions))).collect();
        self.target_epoch = self.epoch;
        self.target_at = context.wall;
    }
}

impl Member {
    /// Applies the fields that the request sets.
    fn updated(
        mut self,
        request: &ConsumerGroupHeartbeatRequest,
        client: &Client,
        classic_metadata: Option<ClassicMetadata>,
    ) -> Self {
        self.classic_metadata = classic_metadata;
        if let Some(names) = &request.subscribed_topic_names {
            self.topics = names.iter().map(|name| owned_text(name)).collect();
        }
        if let Some(pattern) = &request.subscribed_topic_regex {
            self.pattern = Some(owned_text(pattern)).filter(|pattern| !pattern.is_empty());
        }
        self.assignor = request.server_assignor.as_deref().and_then(Assignor::from_name).or(self.assignor);
        if request.rebalance_timeout_ms >= 0 {
            self.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        self.instance_id = request.instance_id.as_ref().map(owned_text).or(self.instance_id);
        self.rack_id = request.rack_id.as_ref().map(owned_text).or(self.rack_id);
        self.client = client.owned();
        self
    }
}

fn matches_any(pattern: &str, names: &[TopicName]) -> bool {
    !names.is_empty()
        && pattern::compile(pattern)
            .is_some_and(|regex| names.iter().any(|name| regex.is_match(name.as_str().as_bytes())))
}

impl Matches {
    fn find(pattern: &str, names: &[TopicName], topics: &dyn Topics, now: Millis) -> Option<Self> {
        let regex = pattern::compile(pattern)?;
        let names = names.iter().filter(|name| regex.is_match(name.as_str().as_bytes()));
        Some(Self {
            topics: names.map(|name| name.as_str().to_owned()).collect(),
            version: topics.version(),
            at: now,
        })
    }
}

/// The partitions that the member reports as owned; `None` if it omits the field.
pub(super) fn owned_partitions(request: &ConsumerGroupHeartbeatRequest) -> Option<Partitions> {
    let topics = request.topic_partitions.as_ref()?.iter();
    Some(topics.flat_map(|topic| topic.partitions.iter().map(|at| (TopicId(topic.topic_id), *at))).collect())
}

/// Whether the heartbeat sets all of its main fields instead of only the changed ones. Clients send a full heartbeat
/// after an error, and the response must then include the assignment.
pub(super) fn is_complete(request: &ConsumerGroupHeartbeatRequest) -> bool {
    let subscribes = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    request.rebalance_timeout_ms >= 0 && subscribes && request.topic_partitions.is_some()
}

pub(super) fn assignment(partitions: &Partitions) -> response::Assignment {
    let topics: BTreeSet<TopicId> = partitions.iter().map(|(topic, _)| *topic).collect();
    let of_topic = |topic: TopicId| {
        let numbers = partitions.range((topic, 0)..=(topic, i32::MAX)).map(|(_, partition)| *partition);
        response::TopicPartitions::default().with_topic_id(topic.0).with_partitions(numbers.collect())
    };
    response::Assignment::default().with_topic_partitions(topics.into_iter().map(of_topic).collect())
}
