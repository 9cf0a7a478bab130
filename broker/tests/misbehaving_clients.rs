//! Thousands of clients that are silent, slow, half-closed or hostile take little memory, and do not affect a
//! well-behaved one.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use broker::network::Service as _;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, FindCoordinatorRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use wire::batch::{BatchBuilder, BatchHeader, Compression, HEADER_BYTES};
use wire::client::Client;
use wire::ids::Offset;
use wire::shape::{REQUEST_ELEMENTS_MAX, STRING_BYTES_MAX};

const CROWD: usize = 10_000;
/// The descriptors that this process needs besides one per connection.
const OWN_FILES: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(60);

/// `plimsoll dev` in its own process, so that its memory can be measured.
struct Broker {
    process: Child,
    address: SocketAddr,
}

impl Broker {
    fn start() -> Self {
        Self::start_by(Command::new(env!("CARGO_BIN_EXE_plimsoll")))
    }

    /// Starts the broker with its address space limited to 1 GiB, plus what glibc reserves for each CPU's heap.
    fn start_under_ulimit() -> Self {
        let kib = (1024 + 128 * std::thread::available_parallelism().unwrap().get()) << 10;
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(r#"ulimit -v {kib} && exec "$0" "$@""#), env!("CARGO_BIN_EXE_plimsoll")]);
        shell.stderr(Stdio::null());
        Self::start_by(shell)
    }

    fn start_by(mut command: Command) -> Self {
        let mut process =
            command.args(["dev", "--listen", "127.0.0.1:0"]).stdout(Stdio::piped()).spawn().unwrap();
        let mut greeting = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut greeting).unwrap();
        let address = greeting.split(' ').find_map(|word| word.trim_end_matches('.').parse().ok());
        Self { process, address: address.expect(&greeting) }
    }

    fn memory_mib(&self, measure: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let value = status.lines().find_map(|line| line.strip_prefix(measure)).unwrap();
        value.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let id = rustix::process::Pid::from_child(&self.process);
        // Use SIGTERM, so that `plimsoll dev` removes its temporary data directory.
        rustix::process::kill_process(id, rustix::process::Signal::TERM).unwrap();
        self.process.wait().unwrap();
    }
}

/// ApiVersions, version 0.
const QUESTION: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];

/// Opens a connection that misbehaves in one of five ways, chosen by `number`.
fn join_crowd(address: SocketAddr, number: usize) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    match number % 5 {
        0 => {}
        1 => stream.write_all(&[0, 0]).unwrap(),
        2 => {
            stream.write_all(&100_000_000_u32.to_be_bytes()).unwrap();
            stream.write_all(&[0; 5000]).unwrap();
        }
        3 => {
            stream.write_all(&QUESTION).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).unwrap();
            assert!(answer.len() > 100, "who has asked is answered, though it says no more");
        }
        _ => stream.write_all(&QUESTION.repeat(20)).unwrap(),
    }
    stream
}

async fn create_topic(client: &Client, name: &str, cleanup: &str) {
    let config = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str("cleanup.policy"))
        .with_value(Some(StrBytes::from_string(cleanup.to_owned())));
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(vec![config]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    assert_eq!(client.call(request).await.unwrap().topics[0].error_code, 0);
}

async fn produce(client: &Client, topic: &str, batch: Bytes) -> Option<ResponseError> {
    let data = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partition_data(vec![data]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![topic]);
    // Version 12 is the last that identifies topics by name.
    let response = client.call_at(request, 12).await.unwrap();
    ResponseError::try_from_code(response.responses[0].partition_responses[0].error_code)
}

fn batch() -> BatchBuilder {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(1, Some(b"key"), Some(&[7; 1000]));
    batch
}

/// A small batch that inflates to a quarter of a gibibyte.
fn bomb() -> Bytes {
    let content = Compression::Zstd.compress(&vec![0; 256 << 20]).unwrap();
    let mut header = BatchHeader::parse(&batch().build()).unwrap();
    header.attributes = header.attributes.with_compression(Compression::Zstd);
    header.length_bytes = (HEADER_BYTES - 12 + content.len()) as i32;
    let counted = [&header.to_bytes()[21..], &content].concat();
    header.crc = crc_fast::crc32_iscsi(&counted);
    [&header.to_bytes()[..], &content].concat().into()
}

#[tokio::test]
async fn a_good_client_notices_nothing_of_ten_thousand_bad_ones() {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files }).unwrap();
    let allowed = files.map_or(usize::MAX, |files| files as usize);
    let broker = Broker::start();
    let client = Client::connect(broker.address, "good").await.unwrap();
    create_topic(&client, "good", "delete").await;
    create_topic(&client, "compacted", "compact").await;

    let crowd: Vec<_> = (0..CROWD.min(allowed - OWN_FILES)).map(|n| join_crowd(broker.address, n)).collect();
    for _ in 0..100 {
        assert_eq!(produce(&client, "good", batch().build()).await, None);
    }
    // Check that the broker uses under 32 KiB per connection, even in a debug build. This shows that it did not
    // allocate buffers for the request sizes that the clients claimed.
    let crowded_mib = broker.memory_mib("VmRSS:");
    assert!(crowded_mib < crowd.len() as u64 / 32, "{crowded_mib} MiB for {} connections", crowd.len());

    assert_eq!(produce(&client, "compacted", batch().build()).await, None);
    assert!(produce(&client, "compacted", bomb()).await.is_some(), "what inflates without end is refused");
    let peak_mib = broker.memory_mib("VmHWM:");
    assert!(peak_mib < 800, "{peak_mib} MiB");
    drop(crowd);
    assert_eq!(produce(&client, "good", batch().build()).await, None);
}

/// Sends a request and ends the connection; true if the broker responds.
fn is_answered(address: SocketAddr, api_key: i16, version: i16, body: &[u8]) -> bool {
    let header = [api_key.to_be_bytes(), version.to_be_bytes(), [0, 0], [0, 1], [0xff, 0xff]].concat();
    let length = (header.len() + body.len()) as u32;
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&[&length.to_be_bytes(), &header[..], body].concat()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    stream.read(&mut [0]).unwrap() > 0
}

#[tokio::test]
async fn no_claimed_length_aborts_a_broker_under_an_address_space_limit() {
    let broker = Broker::start_under_ulimit();
    let announce = |_| join_crowd(broker.address, 2);
    let _announcing: Vec<_> = (0..200).map(announce).collect();
    for api in broker::api::broker::Broker::APIS.iter().filter(|api| api.key < 10_000) {
        for version in api.versions.min..=api.versions.max {
            // Send huge array lengths. The `fuzz` test does this for every array of every message.
            for body in [&[0x7f, 0xff, 0xff, 0xff][..], &[0, 0xff, 0xff, 0xff, 0xff, 0x07]] {
                is_answered(broker.address, api.key, version, body);
            }
        }
    }
    // A well-formed Metadata request with 10 million empty topic names.
    let names = [&10_000_000_u32.to_be_bytes()[..], &vec![0; 20_000_000]].concat();
    assert!(!is_answered(broker.address, 3, 1, &names));

    let client = Client::connect(broker.address, "good").await.unwrap();
    create_topic(&client, "good", "delete").await;
    assert!(produce(&client, "good", bomb()).await.is_some());
    assert_eq!(produce(&client, "good", batch().build()).await, None);
}

#[tokio::test]
async fn requests_are_answered_up_to_the_limits_and_refused_beyond() {
    let broker = Broker::start_under_ulimit();
    for (excess, is_answered) in [(0, true), (1, false)] {
        let connect = async || Client::connect(broker.address, "test").await.unwrap();
        let name = StrBytes::from_string("g".repeat(STRING_BYTES_MAX + excess));
        let long = DeleteGroupsRequest::default().with_groups_names(vec![name.into()]);
        assert_eq!(connect().await.call(long).await.is_ok(), is_answered);
        let many = kafka_protocol::messages::DescribeGroupsRequest::default()
            .with_groups(vec![Default::default(); REQUEST_ELEMENTS_MAX + excess]);
        assert_eq!(connect().await.call(many).await.is_ok(), is_answered);
    }
    let tags = (0..=REQUEST_ELEMENTS_MAX as i32).map(|tag| (tag, Bytes::new())).collect();
    let tagged = FindCoordinatorRequest::default().with_unknown_tagged_fields(tags);
    assert!(Client::connect(broker.address, "test").await.unwrap().call(tagged).await.is_err());
}
