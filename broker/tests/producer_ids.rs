//! Brokers get blocks of producer ids from the controller.

use kafka_protocol::messages::InitProducerIdRequest;
use quotafs::fault::{Effect, Operation, Rule};

use crate::cluster::Cluster;
use crate::one_node::ask;

/// The id of a new idempotent producer.
pub(crate) async fn new_producer(cluster: &Cluster, broker: i32) -> i64 {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    ask(&cluster.client(broker).await, request, |response| response.error_code).await.producer_id.0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_that_is_slower_than_a_request_still_supplies_ids() {
    let mut cluster =
        Cluster::start_with(1, |_| vec![("broker.session.timeout.ms", "600000".to_owned())]).await;
    let slow = Rule::new("slow", Effect::DelayMs(6000)).on([Operation::Fsync, Operation::Fdatasync]);
    cluster.member(1).disk.faults().add(slow).unwrap();
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    assert_ne!(
        cluster.client(1).await.call(request).await.unwrap().error_code,
        0,
        "the delay took no effect"
    );
    new_producer(&cluster, 1).await;
    cluster.member(1).disk.faults().clear();
    cluster.stop().await;
}
