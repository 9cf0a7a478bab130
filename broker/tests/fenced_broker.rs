//! Tests a broker that serves requests while it is fenced, which every broker does briefly during shutdown.

use kafka_protocol::messages::{DescribeClusterRequest, MetadataRequest};

use crate::one_node;
use crate::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn metadata_lists_the_responding_broker_when_all_are_fenced() {
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    // The session timeout is shorter than the heartbeat interval, so the broker is fenced repeatedly.
    let settings = [("broker.session.timeout.ms", "1000"), ("broker.heartbeat.interval.ms", "4000")];
    let (node, client) = one_node::start_with(directory.path(), &settings).await;

    let is_fenced = async || client.call(DescribeClusterRequest::default()).await.unwrap().brokers.is_empty();
    until("Metadata is answered while the broker is fenced", async || {
        let was_fenced = is_fenced().await;
        let brokers = client.call(MetadataRequest::default()).await.unwrap().brokers;
        assert_eq!(Vec::from_iter(brokers.iter().map(|broker| broker.node_id.0)), [1]);
        was_fenced && is_fenced().await
    })
    .await;
    node.stop().await;
}
