//! The broker creates a streams group's internal topics, and reports why it cannot.

use wire::client::Client;
use wire::messages::streams::{
    KeyValue, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest as Request,
    StreamsGroupHeartbeatResponse as Response, Subtopology, TopicInfo, Topology,
};

use super::{GROUP, GROUP_CONFIG, configure};
use crate::one_node::{ask, create, format, locate, start, text};

/// Repeatedly joins the streams group with a topology that has one changelog topic, until `is_done` accepts the
/// response.
async fn join(
    client: &Client,
    group: &'static str,
    changelog: TopicInfo,
    is_done: impl Fn(&Response) -> bool,
) -> Response {
    let subtopology = Subtopology {
        subtopology_id: text("0"),
        source_topics: vec![text("in")],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    let request = Request {
        group_id: text(group),
        member_id: text("thread"),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Request::default()
    };
    ask(client, request, |response| i16::from(!is_done(response))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn internal_topics_are_created_and_the_group_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    create(&client, "in").await;
    locate(&client, 0, GROUP).await;
    configure(&client, (GROUP_CONFIG, GROUP), "streams.initial.rebalance.delay.ms", "0").await;
    configure(&client, (GROUP_CONFIG, GROUP), "streams.heartbeat.interval.ms", "7000").await;

    let topic_configs = vec![KeyValue { key: text("cleanup.policy"), value: text("compact") }];
    let changelog = TopicInfo { name: text("app-changelog"), topic_configs, ..TopicInfo::default() };
    let joined =
        join(&client, GROUP, changelog, |response| response.active_tasks.iter().flatten().count() == 1).await;
    assert_eq!((joined.status, joined.heartbeat_interval_ms), (Some(Vec::new()), 7_000));

    let impossible =
        TopicInfo { name: text("other-changelog"), replication_factor: 3, ..TopicInfo::default() };
    let says_why = |response: &Response| {
        response
            .status
            .iter()
            .flatten()
            .any(|status| status.status_detail.contains("Creation failed: other-changelog ("))
    };
    join(&client, "other", impossible, says_why).await;
    node.stop().await;

    let (node, client) = start(directory.path()).await;
    let describe = StreamsGroupDescribeRequest { group_ids: vec![text(GROUP)], ..Default::default() };
    let group = ask(&client, describe, |response| response.groups[0].error_code).await.groups.remove(0);
    assert_eq!((group.group_state.as_str(), group.members[0].member_epoch), ("Stable", joined.member_epoch));
    node.stop().await;
}
