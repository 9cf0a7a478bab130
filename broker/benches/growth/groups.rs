//! Benchmarks with many groups, or with many members in one group.

use futures::future::join_all;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use wire::client::Client;
use wire::messages::streams::{StreamsGroupHeartbeatRequest, Subtopology, Topology};

use crate::Costs;
use crate::Growth::{Constant, Linear};
use crate::metadata::{configure_topic, create_topics};
use crate::node::{Node, REPEATS, name, repeat, until};

/// The numeric suffix of the name of the group that all benchmark members join.
const GROUP: usize = 1;
const TIMEOUT_MS: i32 = 300_000;

async fn prepare(node: &Node, partitions: usize) {
    create_topics(node, 0..1, partitions).await;
    node.call(FindCoordinatorRequest::default().with_coordinator_keys(vec![name(0)])).await;
    until(async || (try_commit(node, 0).await == 0).then_some(())).await;
}

async fn try_commit(node: &Node, group: usize) -> i16 {
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topic = OffsetCommitRequestTopic::default().with_name(name(0)).with_partitions(partitions);
    let request = OffsetCommitRequest::default().with_group_id(name(group)).with_topics(vec![topic]);
    node.client.call_at(request, 9).await.unwrap().topics[0].partitions[0].error_code
}

pub(crate) async fn groups(node: &mut Node, size: usize) -> Costs {
    prepare(node, 1).await;
    let commit = async |group| assert_eq!(try_commit(node, group).await, 0);
    let create_topic = async |it| create_topics(node, it + 1..it + 2, 1).await;
    vec![
        ("all commit", Linear, node.cost(repeat(size, &commit)).await),
        ("one commits", Constant, node.cost_of_one(&commit).await),
        ("create a topic", Constant, node.cost_of_one(create_topic).await),
        ("start", Linear, node.restart().await),
    ]
}

/// Groups with a regex subscription, beside `size` topics.
pub(crate) async fn regex_groups(node: &mut Node, size: usize) -> Costs {
    prepare(node, 1).await;
    repeat(size / 500, async |it| create_topics(node, (it * 500).max(1)..(it + 1) * 500, 1).await).await;
    let heartbeat = async |group: usize, epoch| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(name(GROUP + group))
            .with_member_id(name(0))
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(if epoch == 0 { TIMEOUT_MS } else { -1 })
            .with_subscribed_topic_regex((epoch == 0).then(|| name(group)))
            .with_topic_partitions((epoch == 0).then(Vec::new));
        let response = node.call(request).await;
        assert_eq!(response.error_code, 0, "{response:?}");
        response.member_epoch
    };
    let mut epochs = [0; REPEATS];
    let mut all =
        async || node.cost_of_one(async |group| epochs[group] = heartbeat(group, epochs[group]).await).await;
    all().await;
    all().await;

    configure_topic(node, size - 1, "retention.ms", "-1").await;
    let after_config = all().await;
    create_topics(node, size..size + 1, 1).await;
    vec![
        ("a heartbeat after a config change", Constant, after_config),
        ("a heartbeat after a topic's creation", Constant, all().await),
    ]
}

pub(crate) async fn consumer_members(node: &mut Node, size: usize) -> Costs {
    members(node, size, async |member, epoch| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(name(GROUP))
            .with_member_id(name(member))
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(if epoch == 0 { TIMEOUT_MS } else { -1 })
            .with_subscribed_topic_names((epoch == 0).then(|| vec![name(0)]))
            .with_topic_partitions(Some(Vec::new()));
        let response = node.call(request).await;
        assert_eq!(response.error_code, 0, "{response:?}");
        response.member_epoch
    })
    .await
}

pub(crate) async fn share_members(node: &mut Node, size: usize) -> Costs {
    members(node, size, async |member, epoch| {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(name(GROUP))
            .with_member_id(name(member))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == 0).then(|| vec![name(0)]));
        let response = node.call(request).await;
        assert_eq!(response.error_code, 0, "{response:?}");
        response.member_epoch
    })
    .await
}

pub(crate) async fn streams_members(node: &mut Node, size: usize) -> Costs {
    let subtopology =
        Subtopology { subtopology_id: name(0), source_topics: vec![name(0)], ..Subtopology::default() };
    let topology = Topology { epoch: 0, subtopologies: vec![subtopology] };
    members(node, size, async |member, epoch| {
        let request = StreamsGroupHeartbeatRequest {
            group_id: name(GROUP),
            member_id: name(member),
            member_epoch: epoch,
            rebalance_timeout_ms: if epoch == 0 { TIMEOUT_MS } else { -1 },
            topology: (epoch == 0).then(|| topology.clone()),
            process_id: (epoch == 0).then(|| name(member)),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let response = node.call(request).await;
        assert_eq!(response.error_code, 0, "{response:?}");
        response.member_epoch
    })
    .await
}

/// Measures joins, assignment and heartbeats in a group of `size` members, with one partition per member.
/// `heartbeat` takes a member's index and epoch, and returns its new epoch.
async fn members(node: &Node, size: usize, heartbeat: impl AsyncFn(usize, i32) -> i32) -> Costs {
    prepare(node, size).await;
    let mut epochs = vec![0; size];
    let mut send = async |number| {
        let member = number % size;
        epochs[member] = heartbeat(member, epochs[member]).await;
    };
    let joins = node.cost(repeat(size, &mut send)).await;
    // Wait out the minimum interval between assignments, so that the next heartbeat computes a new one.
    node.idle_second().await;
    vec![
        ("all join, one by one", Linear, joins),
        ("all get their assignment", Linear, node.cost(repeat(size, &mut send)).await),
        ("a heartbeat", Constant, node.cost_of_one(&mut send).await),
    ]
}

pub(crate) async fn classic_members(node: &mut Node, size: usize) -> Costs {
    prepare(node, 1).await;
    let protocol = JoinGroupRequestProtocol::default().with_name("range".into());
    let join = JoinGroupRequest::default()
        .with_group_id(name(GROUP))
        .with_session_timeout_ms(TIMEOUT_MS)
        .with_rebalance_timeout_ms(TIMEOUT_MS)
        .with_protocol_type("growth".into())
        .with_protocols(vec![protocol]);
    let mut members = Vec::new();
    for _ in 0..size {
        members.push((node.connect().await, node.call(join.clone()).await.member_id));
    }

    let rebalance = async {
        join_all(members.iter().map(|(client, id)| join_and_sync(client, id, &join))).await;
    };
    let heartbeat = async |member: usize| {
        let request = HeartbeatRequest::default().with_group_id(name(GROUP)).with_generation_id(1);
        assert_eq!(node.call(request.with_member_id(members[member].1.clone())).await.error_code, 0);
    };
    vec![
        ("a rebalance", Linear, node.cost(rebalance).await),
        ("a heartbeat", Constant, node.cost_of_one(heartbeat).await),
    ]
}

async fn join_and_sync(client: &Client, id: &StrBytes, join: &JoinGroupRequest) {
    let joined = client.call(join.clone().with_member_id(id.clone())).await.unwrap();
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));

    let assignment = |id| SyncGroupRequestAssignment::default().with_member_id(id);
    let sync = SyncGroupRequest::default()
        .with_group_id(name(GROUP))
        .with_generation_id(1)
        .with_member_id(id.clone())
        .with_protocol_type(joined.protocol_type)
        .with_protocol_name(joined.protocol_name)
        .with_assignments(joined.members.into_iter().map(|member| assignment(member.member_id)).collect());
    assert_eq!(client.call(sync).await.unwrap().error_code, 0);
}
