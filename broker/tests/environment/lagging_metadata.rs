//! Tests of topic changes through a broker whose metadata arrives late.

use std::io;
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    ApiKey, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest, TopicName,
};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use wire::client::Client;

use crate::frames::read_frame;
use crate::monitoring::process::{Process, cluster};
use crate::wait::until;

/// The longest time for which a broker holds a response.
const WAIT_MAX: Duration = Duration::from_secs(1);
const TIMEOUT_MS: i32 = 60_000;

/// Forwards a connection. It delays Fetch responses, and holds them while `is_held`.
async fn relay(
    mut broker: TcpStream,
    controller: String,
    mut is_held: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut controller = TcpStream::connect(controller).await?;
    loop {
        let request = read_frame(&mut broker).await?;
        controller.write_all(&request).await?;
        let response = read_frame(&mut controller).await?;
        if request[4..6] == (ApiKey::Fetch as i16).to_be_bytes() {
            tokio::time::sleep(Duration::from_millis(100)).await;
            is_held.wait_for(|is_held| !is_held).await.map_err(io::Error::other)?;
        }
        broker.write_all(&response).await?;
    }
}

/// Starts a controller, and a broker that reaches it through [`relay`].
async fn start() -> ([Process; 2], Client, watch::Sender<bool>) {
    let [mut controller, mut broker] = cluster(["controller", "broker"], &[]);
    let listener = TcpListener::bind((controller.host.as_str(), 0)).await.unwrap();
    broker.set(&[("KAFKA_CONTROLLER_QUORUM_VOTERS", &format!("1@{}", listener.local_addr().unwrap()))]);
    let (address, (hold, is_held)) = (format!("{}:9093", controller.host), watch::channel(false));
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(relay(connection, address.clone(), is_held.clone()));
        }
    });
    controller.start();
    broker.start();
    broker.until_ready().await;
    let client = broker.client().await;
    ([controller, broker], client, hold)
}

fn name() -> TopicName {
    TopicName("t".into())
}

async fn create(client: &Client) {
    let topic = CreatableTopic::default().with_name(name()).with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    assert_eq!(client.call(request).await.unwrap().topics[0].error_code, 0);
}

async fn partitions(client: &Client) -> usize {
    let response = client.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    response.topics.iter().map(|topic| topic.partitions.len()).sum()
}

/// Runs `change`. Metadata must show it at once, unless the machine is so slow that the broker's wait has timed out.
async fn assert_shown(client: &Client, expected: usize, change: impl Future<Output = ()>) {
    let start = Instant::now();
    change.await;
    if start.elapsed() >= WAIT_MAX {
        until("the change arrives", async || partitions(client).await == expected).await;
    }
    assert_eq!(partitions(client).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_shows_a_topic_change_that_the_broker_has_answered() {
    let (_nodes, client, _hold) = start().await;
    let more = CreatePartitionsTopic::default().with_name(name()).with_count(3).with_assignments(None);
    let extend = CreatePartitionsRequest::default().with_topics(vec![more]).with_timeout_ms(TIMEOUT_MS);
    let delete = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
    let deletions = [
        (1, delete.clone().with_topic_names(vec![name()])),
        (6, delete.with_topics(vec![DeleteTopicState::default().with_name(Some(name()))])),
    ];
    for (version, delete) in deletions {
        assert_shown(&client, 1, create(&client)).await;
        assert_shown(&client, 3, async { drop(client.call(extend.clone()).await.unwrap()) }).await;
        assert_shown(&client, 0, async { drop(client.call_at(delete, version).await.unwrap()) }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_change_succeeds_through_a_broker_that_gets_no_metadata() {
    let (_nodes, client, hold) = start().await;
    hold.send_replace(true);
    create(&client).await;
    assert_eq!(partitions(&client).await, 0);

    hold.send_replace(false);
    until("the topic arrives", async || partitions(&client).await == 1).await;
}
