//! Streams groups: topologies, statuses, endpoints, offsets and deletion.

use coordinator::group::{StreamsHeartbeatResult, StreamsStatus};
use coordinator::journal::Reply;
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicPartition;
use wire::messages::streams::{
    CopartitionGroup, Endpoint, StreamsGroupHeartbeatRequest as Request,
    StreamsGroupHeartbeatResponse as Response, StreamsGroupTopologyDescriptionUpdateRequest, Subtopology,
    TaskIds, TopicInfo, Topology,
};

use super::harness::{GROUP, Harness, PLAIN};

fn internal(name: &'static str) -> Vec<TopicInfo> {
    vec![TopicInfo { name: name.into(), ..TopicInfo::default() }]
}

pub(crate) fn reading(id: &'static str, topics: &[&'static str]) -> Subtopology {
    Subtopology {
        subtopology_id: id.into(),
        source_topics: topics.iter().map(|name| (*name).into()).collect(),
        ..Subtopology::default()
    }
}

/// A topology that reads the topic `in` and repartitions it into a stateful subtopology.
pub(crate) fn counting() -> Vec<Subtopology> {
    vec![
        Subtopology { repartition_sink_topics: vec!["shuffle".into()], ..reading("0", &["in"]) },
        Subtopology {
            repartition_source_topics: internal("shuffle"),
            state_changelog_topics: internal("changelog"),
            ..reading("1", &[])
        },
    ]
}

pub(crate) fn beat(member: &str, member_epoch: i32) -> Request {
    Request {
        group_id: GROUP.into(),
        member_id: member.to_owned().into(),
        member_epoch,
        ..Request::default()
    }
}

fn owning(request: Request, active: Vec<TaskIds>) -> Request {
    Request {
        active_tasks: Some(active),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..request
    }
}

pub(crate) fn join(member: &str, subtopologies: Vec<Subtopology>) -> Request {
    let (topology, process_id) = (Some(Topology { epoch: 0, subtopologies }), Some(member.to_owned().into()));
    owning(Request { rebalance_timeout_ms: 30_000, topology, process_id, ..beat(member, 0) }, Vec::new())
}

fn result(harness: &mut Harness, request: Request) -> StreamsHeartbeatResult {
    let response = harness.send_streams(request);
    harness.finish(response)
}

fn send(harness: &mut Harness, request: Request) -> Response {
    result(harness, request).response
}

fn has(response: &Response, wanted: &[StreamsStatus]) -> bool {
    response
        .status
        .iter()
        .flatten()
        .map(|status| status.status_code)
        .eq(wanted.iter().map(|status| *status as i8))
}

fn active(response: &Response) -> usize {
    response.active_tasks.iter().flatten().map(|ids| ids.partitions.len()).sum()
}

fn missing(result: &StreamsHeartbeatResult) -> Vec<(&str, i32)> {
    result.missing_topics.iter().map(|topic| (topic.name.as_str(), topic.partitions)).collect()
}

fn state(harness: &Harness) -> String {
    harness.groups.describe_streams_group(&GROUP.into(), false).unwrap().group_state.to_string()
}

#[test]
fn tasks_are_assigned_once_all_topics_exist() {
    let mut harness = Harness::new(&[]);
    let joined = send(&mut harness, join("a", counting()));
    assert!(has(&joined, &[StreamsStatus::MissingSourceTopics]));
    assert_eq!((joined.member_epoch, state(&harness).as_str()), (2, "NotReady"));
    harness.cluster.create("in", 3);
    let next = result(&mut harness, beat("a", 2));
    assert!(has(&next.response, &[StreamsStatus::MissingInternalTopics]));
    assert_eq!(missing(&next), [("changelog", 3), ("shuffle", 3)]);
    next.missing_topics.iter().for_each(|topic| harness.cluster.create(&topic.name, topic.partitions));
    let ready = send(&mut harness, beat("a", next.response.member_epoch));
    assert!(has(&ready, &[]));
    assert_eq!((active(&ready), state(&harness).as_str()), (6, "Stable"));
    harness.reload();
    for tasks in [ready.active_tasks, None] {
        let again = send(&mut harness, beat("a", ready.member_epoch));
        assert_eq!(
            (again.error_code, again.member_epoch, again.active_tasks),
            (0, ready.member_epoch, tasks)
        );
    }
}

#[test]
fn joined_topics_need_equal_partition_counts() {
    let joining = |sources: &[&'static str]| {
        let group = CopartitionGroup {
            source_topics: (0..).take(sources.len()).collect(),
            repartition_source_topics: vec![0],
            ..Default::default()
        };
        let mut subtopologies = counting();
        (subtopologies[1].source_topics, subtopologies[1].copartition_groups) =
            (reading("1", sources).source_topics, vec![group]);
        join("a", subtopologies)
    };
    let topics = [("in", 2), ("five", 5), ("six", 6)];
    assert_eq!(
        missing(&result(&mut Harness::new(&topics), joining(&["five"]))),
        [("changelog", 5), ("shuffle", 5)]
    );
    let unequal = send(&mut Harness::new(&topics), joining(&["five", "six"]));
    assert!(has(&unequal, &[StreamsStatus::IncorrectlyPartitionedTopics]));
    let existing = send(&mut Harness::new(&[("in", 2), ("changelog", 3)]), join("a", counting()));
    assert!(has(&existing, &[StreamsStatus::IncorrectlyPartitionedTopics]));
}

#[test]
fn an_invalid_topology_is_refused_and_leaves_no_group() {
    let changed = |change: fn(&mut Vec<Subtopology>)| {
        let mut subtopologies = counting();
        change(&mut subtopologies);
        subtopologies
    };
    let cases: [(_, ResponseError); 10] = [
        (vec![reading("0", &["__consumer_offsets"])], StreamsInvalidTopology),
        (vec![reading("0", &["not valid"])], StreamsInvalidTopology),
        (vec![reading("0", &[])], StreamsInvalidTopology),
        (vec![reading("0", &["in"]), reading("0", &["in"])], StreamsInvalidTopology),
        (vec![reading("0", &["in"; 20_001])], StreamsInvalidTopology),
        (changed(|subs| subs[0].repartition_sink_topics.clear()), StreamsInvalidTopology),
        (changed(|subs| subs[1].state_changelog_topics[0].partitions = 2), StreamsInvalidTopology),
        (changed(|subs| subs[1].repartition_source_topics[0].partitions = i32::MAX), StreamsInvalidTopology),
        (
            changed(|subs| {
                subs[0]
                    .copartition_groups
                    .push(CopartitionGroup { source_topics: vec![1], ..Default::default() })
            }),
            StreamsInvalidTopology,
        ),
        (changed(|subs| subs[0].source_topic_regex.push("i.*".into())), InvalidRequest),
    ];

    let mut harness = Harness::new(&[("in", 2)]);
    for (at, (subtopologies, error)) in cases.into_iter().enumerate() {
        assert_eq!(send(&mut harness, join("a", subtopologies)).error_code, error.code(), "case {at}");
        assert_eq!(harness.group_types(), [""; 0], "case {at}");
    }

    send(&mut harness, join("a", counting()));
    assert_eq!(send(&mut harness, join("b", vec![reading("0", &["in"])])).error_code, InvalidRequest.code());
}

#[test]
fn the_first_assignment_waits_for_more_members() {
    let mut harness = Harness::new(&[("in", 4)]);
    harness.configure(|settings| settings.streams.initial_rebalance_delay_ms = 3_000);
    for member in ["a", "b"] {
        let joined = send(&mut harness, join(member, vec![reading("0", &["in"])]));
        assert!(has(&joined, &[StreamsStatus::AssignmentDelayed]));
        assert_eq!((joined.member_epoch, active(&joined)), (1, 0));
    }
    harness.wait(3_000);
    assert_eq!(["a", "b"].map(|member| active(&send(&mut harness, beat(member, 1)))), [2, 2]);
}

#[test]
fn a_shutdown_reaches_every_member_until_the_group_is_empty() {
    let mut harness = Harness::new(&[("in", 1)]);
    let join = |member| join(member, vec![reading("0", &["in"])]);
    send(&mut harness, join("a"));
    send(&mut harness, join("b"));
    send(&mut harness, Request { shutdown_application: true, ..beat("b", -1) });
    assert!(has(&send(&mut harness, beat("a", 2)), &[StreamsStatus::ShutdownApplication]));
    harness.wait(45_000);
    assert_eq!(state(&harness), "Empty");
    assert!(has(&send(&mut harness, join("c")), &[]));
}

#[test]
fn endpoints_are_sent_when_they_change() {
    let mut harness = Harness::new(&[("in", 2), ("small", 1)]);
    let user_endpoint = Some(Endpoint { host: "one".into(), port: 80 });
    let joined =
        send(&mut harness, Request { user_endpoint, ..join("a", vec![reading("0", &["in", "small"])]) });
    let endpoints = joined.partitions_by_user_endpoint.unwrap();
    let partitions: Vec<_> = endpoints[0]
        .active_partitions
        .iter()
        .map(|topic| (topic.topic.as_str(), &topic.partitions[..]))
        .collect();
    assert_eq!(partitions, [("in", &[0, 1][..]), ("small", &[0])]);
    let informed = Request { endpoint_information_epoch: joined.endpoint_information_epoch, ..beat("a", 2) };
    assert_eq!(send(&mut harness, informed).partitions_by_user_endpoint, None);

    // A new coordinator counts from 0 again, so the member's epoch can stand for other endpoints.
    harness.reload();
    for expected in [Some(endpoints), None] {
        let informed = Request { endpoint_information_epoch: 0, ..beat("a", 2) };
        assert_eq!(send(&mut harness, informed).partitions_by_user_endpoint, expected);
    }
}

#[test]
fn a_static_member_gets_its_tasks_back() {
    let mut harness = Harness::new(&[("in", 2)]);
    let fixed =
        |request| Request { instance_id: Some("one".into()), process_id: Some("process".into()), ..request };
    let join = |member| fixed(join(member, vec![reading("0", &["in"])]));
    send(&mut harness, join("a"));
    assert_eq!(send(&mut harness, join("b")).error_code, UnreleasedInstanceId.code());
    send(&mut harness, fixed(beat("a", -2)));
    let back = send(&mut harness, join("b"));
    assert_eq!((back.member_epoch, active(&back)), (2, 2));
    assert_eq!(send(&mut harness, fixed(beat("a", 2))).error_code, FencedInstanceId.code());
}

#[test]
fn offsets_follow_task_ownership_and_go_with_the_group() {
    let mut harness = Harness::new(&[("in", 2)]);
    let (id, join) = (StrBytes::from(GROUP), |member| join(member, vec![reading("0", &["in"])]));
    harness.commit(("", -1), ("in", 0), PLAIN).unwrap();
    send(&mut harness, join("a"));
    assert!(harness.groups.committed_offset(&id, &TopicPartition::new("in", 0), true).unwrap().is_some());
    send(&mut harness, join("b"));
    let kept = send(&mut harness, beat("a", 2)).active_tasks.unwrap();
    let partition = kept[0].partitions[0];
    assert_eq!(send(&mut harness, owning(beat("a", 2), kept)).member_epoch, 3);
    harness.reload();
    assert_eq!(harness.commit(("a", 2), ("in", partition), PLAIN), Ok(()));
    assert_eq!(harness.commit(("a", 2), ("in", 1 - partition), PLAIN), Err(StaleMemberEpoch));
    assert_eq!(harness.commit(("", -1), ("in", 0), PLAIN), Err(UnknownMemberId));
    let (reply, response) = Reply::channel();
    harness.groups.delete(&id, reply, harness.now);
    assert_eq!(harness.finish(response), Err(NonEmptyGroup));
    harness.wait(45_000);
    assert_eq!(harness.group_types(), ["streams"]);
    harness.wait(8 * 24 * 3_600_000);
    for _ in 0..2 {
        assert_eq!(harness.group_types(), [""; 0]);
        harness.reload();
    }
}

#[test]
fn one_member_is_asked_for_the_topology_description() {
    let mut harness = Harness::new(&[("in", 1)]);
    harness.configure(|settings| settings.streams.stores_topology_descriptions = true);
    let asked = ["a", "b"].map(|member| {
        send(&mut harness, join(member, vec![reading("0", &["in"])])).topology_description_required
    });
    assert_eq!(asked, [true, false]);
    let status = |harness: &Harness| {
        harness.groups.describe_streams_group(&GROUP.into(), true).unwrap().topology_description_status
    };
    assert_eq!(status(&harness), 1);
    let update = |member: &'static str| StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: GROUP.into(),
        member_id: member.into(),
        ..Default::default()
    };
    assert_eq!(harness.groups.update_topology_description(update("c")).unwrap_err().error, UnknownMemberId);
    harness.groups.update_topology_description(update("a")).unwrap();
    assert_eq!(status(&harness), 3);
}
