//! The order of DeleteRecords among the requests of one connection.

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest};

use super::support::Setup;
use crate::one_node::text;

const EARLIEST: i64 = -2;

#[tokio::test]
async fn a_pipelined_request_sees_the_deletion() {
    let setup = Setup::start().await;

    let partition = DeleteRecordsPartition::default().with_offset(1);
    let topic = DeleteRecordsTopic::default().with_name(text("t")).with_partitions(vec![partition]);
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);

    let partition = ListOffsetsPartition::default().with_timestamp(EARLIEST);
    let topic = ListOffsetsTopic::default().with_name(text("t")).with_partitions(vec![partition]);
    let list = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);

    let (deleted, listed) = tokio::join!(biased; setup.client.call(delete), setup.client.call(list));
    assert_eq!(deleted.unwrap().topics[0].partitions[0].low_watermark, 1);
    assert_eq!(listed.unwrap().topics[0].partitions[0].offset, 1);
    setup.node.stop().await;
}
