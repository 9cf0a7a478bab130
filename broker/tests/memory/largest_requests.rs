//! The largest request that a node accepts of each API takes no more memory than it is charged.

use std::net::SocketAddr;
use std::time::Duration;

use broker::api::broker::Broker;
use broker::network::{Service as _, element_charge};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, MetadataRequest};
use kafka_protocol::protocol::Request as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use uuid::Uuid;
use wire::client::Client;
use wire::request::RequestHeader;

use super::heap;
use super::schema::{Filling, Schema};
use crate::one_node;

/// The most that one request may be charged, as `socket.request.max.bytes` sets it.
const CHARGE_BYTES_MAX: usize = 4 << 20;
const SETTINGS: [(&str, &str); 6] = [
    ("queued.max.request.bytes", "262144"),
    ("socket.request.max.bytes", "4194304"),
    ("auto.create.topics.enable", "false"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// The integer, the byte, the name and the inner arrays' length of a [`Filling`]. All but the first two are for configs.
/// As a resource type, 2 is a topic, 4 a broker, 8 a broker's loggers, and 32 a group.
const VALUES: [(i64, u8, &str, usize); 8] = [
    (-1, 2, "t", 1),
    (1, 0, "t", 0),
    (-1, 2, "t", 0),
    (1, 2, "t", 0),
    (1, 4, "1", 0),
    (-1, 4, "1", 0),
    (1, 8, "1", 0),
    (1, 32, "t", 0),
];

/// Sends a frame, and returns whether it was answered. The response is not kept.
async fn is_answered(address: SocketAddr, frame: &[u8]) -> bool {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let exchange = async {
        stream.write_all(frame).await?;
        let length = stream.read_u32().await?;
        tokio::io::copy(&mut (&mut stream).take(length.into()), &mut tokio::io::sink()).await
    };
    tokio::time::timeout(Duration::from_secs(120), exchange).await.unwrap().is_ok()
}

/// Makes sure that the topic `t` has a partition 1, and returns its id.
async fn prepare(client: &Client) -> Uuid {
    let wanted = MetadataRequestTopic::default().with_name(Some(one_node::text("t")));
    let topic = client
        .call(MetadataRequest::default().with_topics(Some(vec![wanted])))
        .await
        .unwrap()
        .topics
        .remove(0);
    if topic.error_code == 0 {
        return topic.topic_id;
    }
    let id = one_node::create(client, "t").await.0;
    let topic =
        CreatePartitionsTopic::default().with_name(one_node::text("t")).with_count(2).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    one_node::ask(client, request, |response| response.results[0].error_code).await;
    id
}

/// Waits until the broker has started the replicas of new topics, which it may do before or after it responds.
async fn await_leaders(client: &Client) {
    let metadata = client.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    for topic in metadata.topics {
        one_node::await_leader(client, &topic.name.unwrap()).await;
    }
}

/// The frame with the longest array that is within the limit, and one that is beyond it.
fn around_the_limit(schema: &Schema, filling: Filling) -> [Vec<u8>; 2] {
    let charge = |frame: &[u8]| {
        let mut rest = bytes::Bytes::copy_from_slice(&frame[4..]);
        frame.len() + element_charge(&RequestHeader::take(&mut rest).unwrap(), &rest, usize::MAX)
    };
    let of_length = |length| schema.frame(Filling { length, ..filling });
    let [short, long] = [100, 200].map(|length| charge(&of_length(length)));
    // Distinct names get longer, so allow some bytes more for each.
    let each_bytes = (long - short) / 100;
    let length = (CHARGE_BYTES_MAX - short.saturating_sub(100 * each_bytes) - 1000) / (each_bytes + 4);
    [of_length(length), of_length(length + length / 20 + 2)]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long, and counts the heap of the whole process"]
async fn long_every_api_stays_within_its_charge() {
    if heap::has_run_alone() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    let (node, client) = one_node::start_with(directory.path(), &SETTINGS).await;
    let address = node.addresses()[0].1;
    for kind in [0, 1] {
        one_node::locate(&client, kind, "t").await;
    }

    let (mut failures, mut largest_bytes) = (Vec::new(), 0);
    for api in Broker::APIS {
        let Some(schema) = Schema::of(api.key, api.versions.max) else { continue };
        let mut most_bytes = 0;
        let values = if api.name().contains("Configs") { &VALUES[..] } else { &VALUES[..2] };
        for long_array in 0..schema.arrays {
            for ((integer, byte, name, inner_length), is_distinct) in
                values.iter().copied().flat_map(|it| [(it, false), (it, true)])
            {
                let topic_id = prepare(&client).await;
                let filling = Filling {
                    long_array,
                    length: 0,
                    inner_length,
                    name,
                    is_distinct,
                    integer,
                    byte,
                    topic_id,
                };
                let [largest, beyond] = around_the_limit(&schema, filling);
                let mut was_answered = false;
                let peak_bytes = heap::peak_bytes(async {
                    was_answered = is_answered(address, &largest).await;
                    if api.key == CreateTopicsRequest::KEY {
                        await_leaders(&client).await;
                    }
                })
                .await;
                most_bytes = most_bytes.max(peak_bytes);
                if !was_answered || peak_bytes > CHARGE_BYTES_MAX || is_answered(address, &beyond).await {
                    failures.push(format!(
                        "{} {filling:?}: answered: {was_answered}, {peak_bytes} bytes",
                        api.name()
                    ));
                }
            }
        }
        largest_bytes = largest_bytes.max(most_bytes);
        println!("{}: up to {most_bytes} bytes", api.name());
    }
    assert!(failures.is_empty(), "{failures:#?}");
    assert!(largest_bytes > CHARGE_BYTES_MAX / 4, "the heap is not counted");
    node.stop().await;
}
