//! Benchmarks with many segments, producers or transactional ids.

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest};
use wire::batch::{Batch, BatchBuilder};
use wire::ids::{Offset, ProducerEpoch, ProducerId};

use crate::Costs;
use crate::Growth::{Constant, Linear};
use crate::metadata::{configure_topic, create_topics};
use crate::node::{Node, name, repeat, until};

/// The last Produce and Fetch version that identifies topics by name instead of by id.
const VERSION: i16 = 12;

fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}

pub(crate) async fn segments(node: &mut Node, size: usize) -> Costs {
    create_topics(node, 0..1, 1).await;
    let now_ms = now_ms();
    let append =
        async |age: usize| produce(node, BatchBuilder::new(Offset(0)), now_ms - 2000 * age as i64).await;
    vec![
        ("write all", Linear, node.cost(repeat(size, async |it| append(size - it).await)).await),
        ("produce", Constant, node.cost_of_one(async |_| append(0).await).await),
        ("fetch", Constant, node.cost_of_one(async |it| drop(fetch(node, 0, it).await)).await),
        ("start", Linear, node.restart().await),
    ]
}

/// Partitions that each have two closed segments when compaction is turned on.
pub(crate) async fn compacted_logs(node: &mut Node, size: usize) -> Costs {
    create_topics(node, 0..1, size).await;
    for age_ms in [6000, 4000, 2000] {
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(now_ms() - age_ms, Some(b"key"), Some(b"value"));
        let data = PartitionProduceData::default().with_records(Some(batch.build()));
        for index in 0..size as i32 {
            until(async || (send(node, data.clone().with_index(index)).await == 0).then_some(())).await;
        }
    }
    let is_compacted = async |index| {
        let mut records = fetch(node, index, 0).await;
        Batch::split_from(&mut records).unwrap().header.base_offset > Offset(0)
    };
    let compact = async {
        configure_topic(node, 0, "cleanup.policy", "compact").await;
        for index in 0..size {
            until(async || (is_compacted(index).await).then_some(())).await;
        }
    };
    vec![("compact all", Linear, node.cost(compact).await)]
}

pub(crate) async fn producers(node: &mut Node, size: usize) -> Costs {
    create_topics(node, 0..1, 1).await;
    let now_ms = now_ms();
    let append = async |id: usize, sequence| {
        let batch = BatchBuilder::new(Offset(0)).producer(ProducerId(id as i64), ProducerEpoch(0), sequence);
        produce(node, batch, now_ms).await;
    };
    vec![
        ("all produce", Linear, node.cost(repeat(size, async |id| append(id, 0).await)).await),
        ("one produces", Constant, node.cost_of_one(async |id| append(id, 1).await).await),
    ]
}

pub(crate) async fn transactional_ids(node: &mut Node, size: usize) -> Costs {
    let request = InitProducerIdRequest::default().with_transaction_timeout_ms(60_000);
    // Retry InitProducerId, because the coordinator may still be loading or waiting for a producer id block.
    let init = async |number| {
        let request = request.clone().with_transactional_id(Some(name(number)));
        until(async || (node.call(request.clone()).await.error_code == 0).then_some(())).await;
    };
    node.call(FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![name(0)])).await;
    init(0).await;
    vec![
        ("initialize all", Linear, node.cost(repeat(size, &init)).await),
        ("initialize one", Constant, node.cost_of_one(&init).await),
    ]
}

async fn produce(node: &Node, mut batch: BatchBuilder, timestamp_ms: i64) {
    batch.append(timestamp_ms, None, Some(b"value"));
    assert_eq!(send(node, PartitionProduceData::default().with_records(Some(batch.build()))).await, 0);
}

/// Returns the error code.
async fn send(node: &Node, partition: PartitionProduceData) -> i16 {
    let topic = TopicProduceData::default().with_name(name(0)).with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(1).with_topic_data(vec![topic]);
    let response = node.client.call_at(request, VERSION).await.unwrap();
    response.responses[0].partition_responses[0].error_code
}

async fn fetch(node: &Node, index: usize, offset: usize) -> Bytes {
    let partition = FetchPartition::default()
        .with_partition(index as i32)
        .with_fetch_offset(offset as i64)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(name(0)).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_isolation_level(1).with_topics(vec![topic]);
    let response = node.client.call_at(request, VERSION).await.unwrap();
    response.responses[0].partitions[0].records.clone().filter(|records| !records.is_empty()).unwrap()
}
