//! Coordinators load their logs within a fixed amount of memory, however many there are.

use kafka_protocol::messages::ListGroupsRequest;
use wire::client::Client;
use wire::ids::TopicId;
use wire::messages::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use crate::one_node::{ask, locate};

/// Adds 750 KB to the offsets log for each group, nearly all of which is obsolete.
pub(crate) async fn fill_offsets_logs(client: &Client, topic_id: TopicId, group_count: usize) {
    locate(client, 0, "filler").await;
    let commits = [4000; 188].into_iter().chain([0]).map(|bytes| OffsetCommitRequestPartition {
        committed_metadata: Some("m".repeat(bytes).into()),
        ..Default::default()
    });
    let topic = OffsetCommitRequestTopic { topic_id, partitions: commits.collect(), ..Default::default() };
    let mut request = OffsetCommitRequest { topics: vec![topic], ..Default::default() };
    for number in 0..group_count {
        request.group_id = kafka_protocol::protocol::StrBytes::from_string(format!("filler-{number}"));
        ask(client, request.clone(), |response| response.topics[0].partitions[0].error_code).await;
    }
}

/// Waits until at least `group_count` groups are loaded.
pub(crate) async fn until_loaded(client: &Client, group_count: usize) {
    ask(client, ListGroupsRequest::default(), |response| i16::from(response.groups.len() < group_count))
        .await;
}

#[cfg(target_env = "gnu")]
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn fifty_coordinators_do_not_read_their_logs_at_once() {
    use crate::one_node::{create, format, start_with};

    const GROUPS: usize = 150;
    if super::heap::has_run_alone() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let properties = [("offsets.topic.num.partitions", "50")];
    let (node, client) = start_with(directory.path(), &properties).await;
    fill_offsets_logs(&client, create(&client, "t").await, GROUPS).await;
    node.stop().await;
    let log_bytes = (0..50).map(|index| {
        let segment = format!("__consumer_offsets-{index}/{:020}.log", 0);
        directory.path().join(segment).metadata().unwrap().len()
    });
    assert!(log_bytes.sum::<u64>() > 100 << 20);

    let peak_bytes = super::heap::peak_bytes(async {
        let (node, client) = start_with(directory.path(), &properties).await;
        until_loaded(&client, GROUPS).await;
        node.stop().await;
    });
    let peak_bytes = peak_bytes.await;
    assert!(peak_bytes < 30 << 20, "{peak_bytes}");
}
