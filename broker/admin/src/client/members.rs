//! The members of groups and their partitions. Each type of group has its own request.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ShareGroupDescribeRequest,
};
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicPartition;
use wire::messages::streams::{DescribedSubtopology, StreamsGroupDescribeRequest, TaskIds};
use wire::records::schema::{Field, Layout, SchemaError};

use super::{Admin, Error, Group, GroupKind, Peer, Results, Route, check, text};

/// The most groups in one request, which bounds the size of its response.
const GROUPS_MAX: usize = 100;

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) client_id: String,
    pub(crate) host: String,
    pub(crate) partitions: Vec<TopicPartition>,
}

impl Member {
    fn new(
        id: &str,
        client_id: &str,
        host: &str,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Self {
        Self {
            id: id.to_owned(),
            client_id: client_id.to_owned(),
            // Strip the leading slash that Java puts before an IP address.
            host: host.trim_start_matches('/').to_owned(),
            partitions: partitions.into_iter().collect(),
        }
    }
}

type Described = Vec<(String, Result<Vec<Member>, Error>)>;

impl Admin {
    pub(crate) async fn members(&self, groups: &[Group]) -> Results<String, Vec<Member>> {
        let kinds: BTreeMap<_, _> = groups.iter().map(|group| (group.name.clone(), group.kind)).collect();
        let send = async |peer: &Peer, names: &[String]| {
            let mut described = Described::new();
            for kind in [GroupKind::Classic, GroupKind::Consumer, GroupKind::Share, GroupKind::Streams] {
                let of_kind = names.iter().filter(|name| kinds.get(*name) == Some(&kind));
                for ids in Vec::from_iter(of_kind.map(|name| GroupId(text(name)))).chunks(GROUPS_MAX) {
                    described.extend(match kind {
                        GroupKind::Classic => classic(peer, ids.to_vec()).await?,
                        GroupKind::Consumer => consumer(peer, ids.to_vec()).await?,
                        GroupKind::Share => share(peer, ids.to_vec()).await?,
                        GroupKind::Streams => streams(peer, ids).await?,
                    });
                }
            }
            Ok(described)
        };
        self.call_each(kinds.keys().cloned(), |name| Route::Group(name.clone()), send).await
    }
}

fn names(topic: &str, indexes: &[i32]) -> Vec<TopicPartition> {
    indexes.iter().map(|index| TopicPartition::new(topic, *index)).collect()
}

async fn classic(peer: &Peer, ids: Vec<GroupId>) -> Result<Described, Error> {
    let response = peer.call(DescribeGroupsRequest::default().with_groups(ids)).await?;
    let described = response.groups.iter().map(|group| {
        let members = group.members.iter().map(|member| {
            // Only decode consumer assignments: other protocols, such as Connect, have their own formats. Ignore
            // decoding errors, because a rebalancing member's assignment is empty.
            let is_consumer = group.protocol_type.as_str() == "consumer";
            let assigned = is_consumer.then(|| classic_assignment(&member.member_assignment).ok()).flatten();
            Member::new(
                &member.member_id,
                &member.client_id,
                &member.client_host,
                assigned.unwrap_or_default(),
            )
        });
        let checked = check(group.error_code, group.error_message.as_deref());
        (group.group_id.to_string(), checked.map(|()| members.collect()))
    });
    Ok(described.collect())
}

/// Reads a ConsumerProtocolAssignment. A client wrote it, so its lengths are not trusted.
fn classic_assignment(mut input: &[u8]) -> Result<Vec<TopicPartition>, SchemaError> {
    let layout = Layout { version: 0, flexible: false };
    let _version = i16::decode(layout, &mut input)?;
    let mut partitions = Vec::new();
    for _ in 0..i32::decode(layout, &mut input)? {
        let topic = StrBytes::decode(layout, &mut input)?;
        partitions.extend(names(&topic, &Vec::decode(layout, &mut input)?));
    }
    Ok(partitions)
}

async fn consumer(peer: &Peer, ids: Vec<GroupId>) -> Result<Described, Error> {
    let response = peer.call(ConsumerGroupDescribeRequest::default().with_group_ids(ids)).await?;
    let described = response.groups.iter().map(|group| {
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let assigned = topics.flat_map(|topic| names(&topic.topic_name, &topic.partitions));
            Member::new(&member.member_id, &member.client_id, &member.client_host, assigned)
        });
        let checked = check(group.error_code, group.error_message.as_deref());
        (group.group_id.to_string(), checked.map(|()| members.collect()))
    });
    Ok(described.collect())
}

async fn share(peer: &Peer, ids: Vec<GroupId>) -> Result<Described, Error> {
    let response = peer.call(ShareGroupDescribeRequest::default().with_group_ids(ids)).await?;
    let described = response.groups.iter().map(|group| {
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let assigned = topics.flat_map(|topic| names(&topic.topic_name, &topic.partitions));
            Member::new(&member.member_id, &member.client_id, &member.client_host, assigned)
        });
        let checked = check(group.error_code, group.error_message.as_deref());
        (group.group_id.to_string(), checked.map(|()| members.collect()))
    });
    Ok(described.collect())
}

async fn streams(peer: &Peer, ids: &[GroupId]) -> Result<Described, Error> {
    let group_ids = ids.iter().map(|id| id.0.clone()).collect();
    let response = peer.call(StreamsGroupDescribeRequest { group_ids, ..Default::default() }).await?;
    let described = response.groups.iter().map(|group| {
        let topology = group.topology.as_ref().and_then(|it| it.subtopologies.as_deref()).unwrap_or_default();
        let members = group.members.iter().map(|member| {
            let assigned = member.assignment.active_tasks.iter().flat_map(|tasks| inputs(tasks, topology));
            Member::new(&member.member_id, &member.client_id, &member.client_host, assigned)
        });
        let checked = check(group.error_code, group.error_message.as_deref());
        (group.group_id.to_string(), checked.map(|()| members.collect()))
    });
    Ok(described.collect())
}

/// Returns the input partitions of Streams tasks. A task reads one partition of each source topic of its
/// subtopology.
fn inputs(tasks: &TaskIds, topology: &[DescribedSubtopology]) -> Vec<TopicPartition> {
    let own = topology.iter().filter(|subtopology| subtopology.subtopology_id == tasks.subtopology_id);
    let sources = own.flat_map(|subtopology| {
        subtopology
            .source_topics
            .iter()
            .chain(subtopology.repartition_source_topics.iter().map(|it| &it.name))
    });
    sources.flat_map(|topic| names(topic, &tasks.partitions)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_classic_assignment_is_read_and_false_lengths_are_refused() {
        let assignment = b"\0\x03\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x05\xff\xff\xff\xff";
        assert_eq!(classic_assignment(assignment).unwrap(), names("t", &[0, 5]));
        assert!(classic_assignment(b"\0\0\x7f\xff\xff\xff\0\x01t\x7f\xff\xff\xff").is_err());
        assert!(classic_assignment(b"").is_err());
    }
}
