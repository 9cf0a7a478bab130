//! A consumer that stops reading a response must not keep the space of deleted records.

use bytes::{BufMut as _, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, RequestHeader, TopicName};
use kafka_protocol::protocol::{Encodable as _, Request as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use super::requests::*;
use super::{BOTH, MIB};
use crate::monitoring::process::{Process, cluster};

/// Asks for more than the sockets' buffers hold, and reads only the response's size.
async fn stall(node: &Process, topic: &str) -> (TcpStream, u64) {
    let partition = FetchPartition::default().with_partition_max_bytes(40 << 20);
    let topic = TopicName(topic.to_owned().into());
    let topic = FetchTopic::default().with_topic(topic).with_partitions(vec![partition]);
    let header =
        RequestHeader::default().with_request_api_key(FetchRequest::KEY).with_request_api_version(12);
    let mut request = BytesMut::new();
    header.encode(&mut request, 2).unwrap();
    FetchRequest::default().with_topics(vec![topic]).encode(&mut request, 12).unwrap();
    let mut frame = Vec::new();
    frame.put_u32(request.len() as u32);
    frame.put(request);

    let socket = TcpSocket::new_v4().unwrap();
    // A fixed size, so that the stall does not depend on the kernel's tuning.
    socket.set_recv_buffer_size(4096).unwrap();
    let mut stream = socket.connect(node.address().parse().unwrap()).await.unwrap();
    stream.write_all(&frame).await.unwrap();
    let size_bytes = stream.read_u32().await.unwrap().into();
    assert!(size_bytes > 16 * MIB, "{size_bytes}");
    (stream, size_bytes)
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_resume_after_its_segment_is_deleted() {
    let [mut node] = cluster([BOTH], &[]);
    node.disk.set_quota(64 * MIB).unwrap();
    node.start();
    node.until_ready().await;
    for topic in ["large", "other"] {
        // A closed segment is unlinked, whereas an active one would be split and truncated.
        create(&node, topic, 1, &[("segment.bytes", "28000000")]).await.unwrap();
        until_produced(&node, topic).await;
    }
    for _ in 0..30 {
        assert_eq!(produce(&node, "large", 900_000).await, 0);
    }
    let (mut consumer, size_bytes) = stall(&node, "large").await;
    while produce(&node, "large", 900_000).await == 0 {}
    until_state(&node, "saturated").await;

    command(&node, "free --up-to all-records --topic large --yes").await;
    until_state(&node, "online").await;
    until_produced(&node, "other").await;

    // The rest is gone, so the connection ends.
    let received_bytes = tokio::io::copy(&mut consumer, &mut tokio::io::sink()).await.unwrap();
    assert!(received_bytes < size_bytes);
    assert!(!node.log().contains("too many files"), "{}", node.log());
}
