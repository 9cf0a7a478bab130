use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::Encodable as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use uuid::Uuid;

use super::request::Request;
use super::rules::{Connection, Decision, matches_pattern};
use super::*;
use crate::protocol::schema::{self, Field, Kind};
use crate::protocol::{api, decode_response, encode_request};
use crate::proxy::frames::{Handling, read_frame, write_frame};
use crate::proxy::serve;

const ORDERS_ID: [u8; 16] = [7; 16];
const FAIL: Effect = Effect::Fail(ErrorCode(56));

fn frame(name: &str, version: i16, fields: &Value) -> Vec<u8> {
    encode_request(api(name).unwrap(), version, fields).unwrap()
}

fn produce(topic: &str, acks: i16) -> Vec<u8> {
    frame(
        "Produce",
        9,
        &json!({"Acks": acks, "TopicData": [{"Name": topic, "PartitionData": [{"Index": 2}]}]}),
    )
}

fn rules(faults: impl IntoIterator<Item = ClientFault>) -> Rules {
    let mut rules = Rules::default();
    faults.into_iter().for_each(|fault| rules.add(fault, &[1]));
    rules
}

fn decide(rules: &mut Rules, frame: &[u8]) -> Decision {
    rules.decide(&mut Connection::new(1), &Request::parse(frame).unwrap())
}

fn is_reset(rules: &mut Rules, frame: &[u8]) -> bool {
    matches!(decide(rules, frame).handling, Handling::Reset)
}

/// Builds a sample JSON value for a protocol field, with one item in every array.
fn sample(field: &Field) -> Value {
    let item = match field.kind {
        Kind::Struct => field.fields.iter().map(|child| (child.name, sample(child))).collect(),
        Kind::String => json!("orders"),
        Kind::Uuid => json!(URL_SAFE_NO_PAD.encode(ORDERS_ID)),
        Kind::Int(_) => json!(42),
        _ => field.default(),
    };
    if field.is_array { json!([item]) } else { item }
}

#[test]
fn every_version_of_a_refusal_has_the_error_once_and_names_its_partition() {
    let manual = include_str!("../../../../docs/testing/applications.md");
    for name in refusable_apis() {
        assert!(manual.contains(name), "the manual lacks {name}");
        let message = schema::api(name).unwrap().request;
        for version in message.versions.clone().filter(|version| (name, *version) != ("OffsetFetch", 1)) {
            let frame = frame(name, version, &sample(message));
            let request = Request::parse(&frame).unwrap_or_else(|| panic!("{name} {version}"));
            assert_eq!(request.topics().is_empty(), !names_topics(name), "{name} {version}");

            let refusal = refusal::refuse(&request, ErrorCode(56)).unwrap();
            let text = decode_response(api(name).unwrap(), version, &refusal).unwrap().to_string();

            assert_eq!(text.matches("KafkaStorageError").count(), 1, "{name} {version}: {text}");
            if ["Produce", "Fetch", "ListOffsets", "OffsetCommit", "TxnOffsetCommit"].contains(&name) {
                let has_topic = text.contains("orders") || text.contains(&URL_SAFE_NO_PAD.encode(ORDERS_ID));
                assert!(has_topic && text.contains("Index\":42"), "{name} {version}: {text}");
            }
        }
    }
}

#[test]
fn a_truncated_request_or_a_false_length_is_not_parsed() {
    let whole = produce("orders", 1);
    assert!((0..whole.len()).all(|length| Request::parse(&whole[..length]).is_none()));
    assert!(Request::parse(&[0, 3, 0, 1, 0, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff]).is_none());
}

#[test]
fn every_filter_must_match() {
    let fault = ClientFault {
        apis: vec!["Produce"],
        topic: Some("orders".into()),
        client_id: Some("conf*".into()),
        ..ClientFault::new(Effect::Reset)
    };
    let request = produce("orders", 1);
    assert!(is_reset(&mut rules([fault.clone()]), &request));

    let mut others = rules([
        ClientFault { apis: vec!["Fetch"], ..fault.clone() },
        ClientFault { topic: Some("order".into()), ..fault.clone() },
        ClientFault { client_id: Some("conf".into()), ..fault.clone() },
    ]);
    others.add(fault, &[2]);
    assert!(!is_reset(&mut others, &request));
}

#[test]
fn the_runners_own_requests_are_exempt() {
    let frame = crate::protocol::typed::encode(&MetadataRequest::default(), 12).unwrap();
    assert!(!is_reset(&mut rules([ClientFault::new(Effect::Reset)]), &frame[4..]));
}

#[test]
fn a_fault_affects_every_nth_request_until_its_count() {
    let mut rules = rules([ClientFault { every: 2, count: Some(2), ..ClientFault::new(Effect::Reset) }]);

    let resets = [(); 6].map(|()| is_reset(&mut rules, &produce("orders", 1)));

    assert_eq!(resets, [false, true, false, true, false, false]);
    assert_eq!(rules.hits()[0].1, 2);
    assert_eq!(rules.in_effect().count(), 0);
}

#[test]
fn latencies_add_up_and_the_earliest_other_fault_wins() {
    let delay = Effect::Delay(Duration::from_secs(1));
    let mut rules = rules([delay, FAIL, Effect::Reset, delay].map(ClientFault::new));

    let decision = decide(&mut rules, &produce("orders", 1));

    assert!(matches!(decision.handling, Handling::Respond(_)));
    assert_eq!(decision.latency, Duration::from_secs(2));
}

#[test]
fn a_fetch_session_is_selected_by_topic_id_and_ended_before_the_error() {
    let topic = MetadataResponseTopic::default()
        .with_name(Some(TopicName("orders".into())))
        .with_topic_id(Uuid::from_bytes(ORDERS_ID));
    let mut metadata = vec![0; 5];
    MetadataResponse::default().with_topics(vec![topic]).encode(&mut metadata, 12).unwrap();
    let mut rules = rules([ClientFault { topic: Some("orders".into()), every: 2, ..ClientFault::new(FAIL) }]);
    rules.learn_topic_ids(&metadata, 12);

    let mut connection = Connection::new(1);
    let mut respond = |fields| match rules
        .decide(&mut connection, &Request::parse(&frame("Fetch", 16, fields)).unwrap())
        .handling
    {
        Handling::Respond(frame) => decode_response(api("Fetch").unwrap(), 16, &frame).unwrap().to_string(),
        other => format!("{other:?}"),
    };
    let full = json!({"SessionEpoch": 0, "Topics": [{"TopicId": URL_SAFE_NO_PAD.encode(ORDERS_ID), "Partitions": [{}]}]});
    let incremental = json!({"SessionEpoch": 1});

    assert_eq!(respond(&full), "Forward");
    assert!(respond(&incremental).contains("FetchSessionIdNotFound"));
    assert!(respond(&full).contains("KafkaStorageError"));
}

#[test]
fn names_may_be_spelt_as_in_any_client() {
    for text in ["NOT_ENOUGH_REPLICAS", "NotEnoughReplicas", "19"] {
        assert_eq!(ErrorCode::parse(text).unwrap().to_string(), "NOT_ENOUGH_REPLICAS");
    }
    assert_eq!(["0", "NONE", "-2", "70000"].map(ErrorCode::parse), [None; 4]);
    assert_eq!(api_name("OFFSET_COMMIT"), Some("OffsetCommit"));
}

#[test]
fn a_star_matches_any_text() {
    let matches = |pattern| matches_pattern(pattern, "shop-1-producer");
    assert_eq!(["*", "shop*", "*producer", "shop-*-*cer"].map(matches), [true; 4]);
    assert_eq!(["shop", "*shop", "shop-1*1-producer", "*2*"].map(matches), [false; 4]);
}

/// Connects through a proxy that applies `effect` to requests for the topic `orders`. Returns the client's socket,
/// the broker's socket and the fault rules.
async fn connect(effect: Effect) -> (TcpStream, TcpStream, Arc<Mutex<Rules>>) {
    let rules = Arc::new(Mutex::new(rules([ClientFault {
        topic: Some("orders".into()),
        ..ClientFault::new(effect)
    }])));
    let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let back = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(front.local_addr().unwrap()).await.unwrap();
    let layer = ClientFaults { node: 1, rules: Arc::clone(&rules), on_end: Box::new(|_| {}) };
    tokio::spawn(serve(front, back.local_addr().unwrap(), layer));
    (client, back.accept().await.unwrap().0, rules)
}

#[tokio::test]
async fn a_refusal_keeps_its_place_among_the_responses() {
    let (mut client, mut broker, _) = connect(FAIL).await;
    for (topic, acks) in [("unacknowledged", 0), ("first", 1), ("orders", 1), ("last", 1)] {
        write_frame(&mut client, &produce(topic, acks)).await.unwrap();
    }
    for (topic, acks) in [("unacknowledged", 0), ("first", 1), ("last", 1)] {
        assert_eq!(read_frame(&mut broker).await.unwrap(), produce(topic, acks));
    }
    write_frame(&mut broker, b"first").await.unwrap();
    write_frame(&mut broker, b"last").await.unwrap();

    assert_eq!(read_frame(&mut client).await.unwrap(), b"first");
    decode_response(api("Produce").unwrap(), 9, &read_frame(&mut client).await.unwrap()).unwrap();
    assert_eq!(read_frame(&mut client).await.unwrap(), b"last");

    drop(broker);
    assert_eq!(read_frame(&mut client).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn a_response_is_lost_only_after_the_broker_has_sent_it() {
    let (mut client, mut broker, rules) = connect(Effect::LoseResponse).await;
    write_frame(&mut client, &produce("orders", 1)).await.unwrap();
    read_frame(&mut broker).await.unwrap();
    assert_eq!(rules.lock().hits()[0].1, 0);

    write_frame(&mut broker, b"done").await.unwrap();

    assert_eq!(read_frame(&mut client).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    assert_eq!(rules.lock().hits()[0].1, 1);
}

#[tokio::test]
async fn a_reset_keeps_the_request_from_the_broker() {
    let (mut client, mut broker, _) = connect(Effect::Reset).await;

    write_frame(&mut client, &produce("orders", 1)).await.unwrap();

    assert_eq!(read_frame(&mut client).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    assert_eq!(read_frame(&mut broker).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn a_client_that_stops_sending_still_gets_its_responses() {
    let (mut client, mut broker, _) = connect(FAIL).await;
    write_frame(&mut client, &produce("other", 1)).await.unwrap();
    tokio::io::AsyncWriteExt::shutdown(&mut client).await.unwrap();
    read_frame(&mut broker).await.unwrap();
    assert_eq!(read_frame(&mut broker).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);

    write_frame(&mut broker, b"done").await.unwrap();

    assert_eq!(read_frame(&mut client).await.unwrap(), b"done");
    assert_eq!(read_frame(&mut client).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[tokio::test(start_paused = true)]
async fn a_response_is_delayed_by_the_latency() {
    let latency = Duration::from_secs(3600);
    let (mut client, mut broker, _) = connect(Effect::Delay(latency)).await;
    write_frame(&mut client, &produce("orders", 1)).await.unwrap();
    read_frame(&mut broker).await.unwrap();

    let sent_at = tokio::time::Instant::now();
    write_frame(&mut broker, b"done").await.unwrap();

    assert_eq!(read_frame(&mut client).await.unwrap(), b"done");
    assert!(sent_at.elapsed() >= latency);
}
