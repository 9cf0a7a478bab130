//! ConsumerGroupHeartbeat: what a member says changes the group; what the group is then, the member is told.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_response as response;
use kafka_protocol::protocol::StrBytes;
use regex::RegexBuilder;
use wire::ids::TopicId;

use crate::group::classic::Client;
use crate::journal::{Millis, owned_text};

use super::assignor::{Assignor, Partitions};
use super::classic_member::ClassicMetadata;
use super::state::{AWAY, GroupState, Matches, Member};
use super::topics::Topics;

/// A member's epoch when it joins, and when it leaves permanently.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;

/// Larger expressions are refused: every member could bring its own.
const PATTERN_SIZE_MAX: usize = 1 << 20;

/// Why a heartbeat is refused, and in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError(pub(crate) ResponseError, pub(crate) &'static str);

type Outcome<T> = Result<T, ApiError>;

/// The effect of a heartbeat on its member.
#[derive(Debug)]
pub(super) enum HeartbeatResult {
    /// It is part of the group.
    Present(StrBytes),
    /// It has left, with this epoch.
    Left(i32),
}

impl GroupState {
    /// Takes in what a member says. Nothing has changed where it is refused.
    pub(super) fn apply_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        client: &Client,
        terms: Option<ClassicMetadata>,
        topics: &dyn Topics,
        now: Millis,
    ) -> Outcome<HeartbeatResult> {
        match request.member_epoch {
            JOINS => self.join(request, client, terms, topics, now).map(HeartbeatResult::Present),
            LEAVES | AWAY => self.leave(request).map(|()| HeartbeatResult::Left(request.member_epoch)),
            _ => {
                let member = self.current_member(request)?;
                let updated = self.updated(member.clone(), request, client, terms)?;
                self.adopt(owned_text(&request.member_id), updated, topics, now)?;
                Ok(HeartbeatResult::Present(request.member_id.clone()))
            }
        }
    }

    fn join(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        client: &Client,
        terms: Option<ClassicMetadata>,
        topics: &dyn Topics,
        now: Millis,
    ) -> Outcome<StrBytes> {
        let member_id = owned_text(&request.member_id);
        let namesake =
            request.instance_id.as_ref().and_then(|instance_id| self.static_member(instance_id).cloned());
        let former_id = namesake.filter(|id| *id != member_id);
        let former = match &former_id {
            Some(id) => self.members.get(id),
            None => self.members.get(&member_id),
        };
        // Members of the classic protocol do not say that they go for a while.
        let is_held = |former: &Member| former.epoch != AWAY && terms.is_none();
        if former_id.is_some() && former.is_some_and(is_held) {
            return Err(ApiError(
                ResponseError::UnreleasedInstanceId,
                "another member has this group.instance.id",
            ));
        }
        let mut member = self.updated(former.cloned().unwrap_or_default(), request, client, terms)?;
        member.epoch = JOINS;
        member.former_epoch = JOINS;
        self.adopt(member_id.clone(), member, topics, now)?;
        if let Some(former_id) = former_id {
            self.members.remove(&former_id);
            let target = self.target.remove(&former_id).unwrap_or_default();
            self.target.insert(member_id.clone(), target);
        }
        Ok(member_id)
    }

    fn leave(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Outcome<()> {
        let member_id = self.identify(request)?.clone();
        if request.member_epoch == AWAY {
            // Its partitions wait for it until its session ends.
            self.members.entry(member_id).and_modify(|member| member.epoch = AWAY);
        } else {
            self.remove(&member_id);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, member_id: &StrBytes) {
        if self.members.remove(member_id).is_some() {
            self.target.remove(member_id);
            self.epoch += 1;
        }
    }

    fn identify<'a>(&'a self, request: &'a ConsumerGroupHeartbeatRequest) -> Outcome<&'a StrBytes> {
        if let Some(instance_id) = &request.instance_id {
            let unknown = ApiError(ResponseError::UnknownMemberId, "no member has this group.instance.id");
            if *self.static_member(instance_id).ok_or(unknown)? != request.member_id {
                return Err(ApiError(
                    ResponseError::FencedInstanceId,
                    "another member has this group.instance.id",
                ));
            }
        }
        if self.members.contains_key(&request.member_id) {
            Ok(&request.member_id)
        } else {
            Err(ApiError(ResponseError::UnknownMemberId, "the group has no such member"))
        }
    }

    fn current_member(&self, request: &ConsumerGroupHeartbeatRequest) -> Outcome<&Member> {
        let member_id = self.identify(request)?;
        let unknown = ApiError(ResponseError::UnknownMemberId, "the group has no such member");
        let member = self.members.get(member_id).ok_or(unknown)?;
        // A response that was lost leaves the member one epoch behind, with no more than it had.
        let owned = owned_partitions(request);
        let is_behind = request.member_epoch == member.former_epoch
            && owned.is_some_and(|owned| owned.is_subset(&member.assigned));
        if request.member_epoch == member.epoch || is_behind {
            Ok(member)
        } else {
            Err(ApiError(
                ResponseError::FencedMemberEpoch,
                "the member is fenced: it must revoke its partitions and rejoin",
            ))
        }
    }

    /// `member` with what the request changes.
    fn updated(
        &self,
        mut member: Member,
        request: &ConsumerGroupHeartbeatRequest,
        client: &Client,
        terms: Option<ClassicMetadata>,
    ) -> Outcome<Member> {
        member.terms = terms;
        if let Some(names) = &request.subscribed_topic_names {
            member.topics = names.iter().map(|name| owned_text(name)).collect();
        }
        if let Some(pattern) = &request.subscribed_topic_regex {
            member.pattern = Some(owned_text(pattern)).filter(|pattern| !pattern.is_empty());
        }
        if let Some(name) = &request.server_assignor {
            let unknown =
                ApiError(ResponseError::UnsupportedAssignor, "only `uniform` and `range` are supported");
            member.assignor = Some(Assignor::from_name(name).ok_or(unknown)?);
        }
        if request.rebalance_timeout_ms >= 0 {
            member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if request.member_epoch == JOINS {
            member.instance_id = request.instance_id.as_ref().map(owned_text);
            member.rack_id = request.rack_id.as_ref().map(owned_text);
        }
        member.client = Client { id: owned_text(&client.id), host: owned_text(&client.host) };
        Ok(member)
    }

    fn adopt(
        &mut self,
        member_id: StrBytes,
        member: Member,
        topics: &dyn Topics,
        now: Millis,
    ) -> Outcome<()> {
        if let Some(pattern) = &member.pattern
            && !self.patterns.contains_key(pattern)
        {
            let matches = Matches::find(pattern, topics, now).ok_or(ApiError(
                ResponseError::InvalidRegularExpression,
                "the expression is not a valid RE2 pattern",
            ))?;
            self.patterns.insert(pattern.clone(), matches);
        }
        let interest = |member: &Member| (member.topics.clone(), member.pattern.clone(), member.assignor);
        if self.members.get(&member_id).map(interest) != Some(interest(&member)) {
            self.epoch += 1;
        }
        self.members.insert(member_id, member);
        Ok(())
    }

    /// Resolves the regular expressions again. An unchanged result needs no record.
    pub(super) fn match_again(&mut self, topics: &dyn Topics, now: Millis) {
        for (pattern, matches) in &mut self.patterns {
            if let Some(found) = Matches::find(pattern, topics, now)
                && found.topics != matches.topics
            {
                *matches = found;
            }
        }
    }

    /// Makes a new target where members, subscriptions or topics have changed.
    pub(super) fn assign(&mut self, topics: &dyn Topics, now: Millis) {
        let used: BTreeSet<_> = self.members.values().filter_map(|member| member.pattern.clone()).collect();
        self.patterns.retain(|pattern, _| used.contains(pattern));
        let spec = self.spec(topics);
        let topics_hash = spec.topics_hash();
        if self.topics_hash != topics_hash {
            self.topics_hash = topics_hash;
            self.epoch += 1;
        }
        if self.epoch > self.target_epoch {
            self.target = self.assignor().assign(&spec, &self.target);
            self.target_epoch = self.epoch;
            self.target_at = now;
        }
    }
}

impl Matches {
    fn find(pattern: &str, topics: &dyn Topics, now: Millis) -> Option<Self> {
        let whole_name = format!("^(?:{pattern})$");
        let regex = RegexBuilder::new(&whole_name).size_limit(PATTERN_SIZE_MAX).build().ok()?;
        let names = topics.names().into_iter().filter(|name| regex.is_match(name.as_str()));
        Some(Self {
            topics: names.map(|name| name.as_str().to_owned()).collect(),
            version: topics.version(),
            at: now,
        })
    }
}

/// The partitions that a member says it has, if it says so.
pub(super) fn owned_partitions(request: &ConsumerGroupHeartbeatRequest) -> Option<Partitions> {
    let topics = request.topic_partitions.as_ref()?.iter();
    Some(topics.flat_map(|topic| topic.partitions.iter().map(|at| (TopicId(topic.topic_id), *at))).collect())
}

/// Whether the member says everything about itself, as it does after an error: then it is told everything.
pub(super) fn is_complete(request: &ConsumerGroupHeartbeatRequest) -> bool {
    let subscribes = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    request.rebalance_timeout_ms >= 0 && subscribes && request.topic_partitions.is_some()
}

/// Partitions as the response names them.
pub(super) fn assignment(partitions: &Partitions) -> response::Assignment {
    let topics: BTreeSet<TopicId> = partitions.iter().map(|(topic, _)| *topic).collect();
    let of_topic = |topic: TopicId| {
        let numbers = partitions.range((topic, 0)..=(topic, i32::MAX)).map(|(_, partition)| *partition);
        response::TopicPartitions::default().with_topic_id(topic.0).with_partitions(numbers.collect())
    };
    response::Assignment::default().with_topic_partitions(topics.into_iter().map(of_topic).collect())
}
