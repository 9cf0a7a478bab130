//! Kafka's ConsumerProtocolSubscription and ConsumerProtocolAssignment, which classic consumers embed in
//! their requests.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The protocol type of consumers; Connect and others have their own.
pub(crate) const CONSUMER: &str = "consumer";

/// The maximum number of topics in a subscription or assignment. This bounds memory use, because a decoded topic name
/// can take many times its encoded size.
const TOPICS_MAX: i32 = 500_000;

/// A consumer's subscribed topics and owned partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) topics: Vec<String>,
    /// The owned partitions, which cooperative consumers keep during a rebalance. Since version 1.
    pub(crate) owned: BTreeMap<String, Vec<i32>>,
}

impl Subscription {
    /// Parses a subscription of any version; `None` if it is malformed.
    pub(crate) fn read(mut bytes: Bytes) -> Option<Self> {
        let version = bytes.try_get_i16().ok()?;
        let topics = read_names(&mut bytes)?;
        let user_data_bytes = usize::try_from(bytes.try_get_i32().ok()?).unwrap_or(0);
        if version < 1 || bytes.remaining() < user_data_bytes {
            return Some(Self { topics, owned: BTreeMap::new() });
        }
        bytes.advance(user_data_bytes);
        Some(Self { topics, owned: read_partitions(&mut bytes)? })
    }

    /// Parses only the topic list of a subscription. As in Kafka, the remaining fields are ignored, because some
    /// clients declare a newer version without writing that version's fields.
    pub(crate) fn read_topics(mut bytes: Bytes) -> Option<Vec<String>> {
        let _version = bytes.try_get_i16().ok()?;
        read_names(&mut bytes)
    }
}

/// Parses an assignment of any version; `None` if it is malformed.
pub(crate) fn read_assignment(mut bytes: Bytes) -> Option<BTreeMap<String, Vec<i32>>> {
    let _version = bytes.try_get_i16().ok()?;
    read_partitions(&mut bytes)
}

/// Whether an assignment has user data, which only the assignor of the group's members can produce.
pub(crate) fn has_user_data(mut assignment: Bytes) -> bool {
    assignment.try_get_i16().is_ok()
        && read_partitions(&mut assignment).is_some()
        && assignment.try_get_i32().is_ok_and(|length| length > 0)
}

/// Encodes an assignment in version 0, which every consumer can read.
pub(crate) fn write_assignment(topics: &BTreeMap<String, Vec<i32>>) -> Bytes {
    let count = |length: usize| i32::try_from(length).unwrap_or(i32::MAX);
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(count(topics.len()));
    for (topic, partitions) in topics {
        bytes.put_i16(i16::try_from(topic.len()).unwrap_or(i16::MAX));
        bytes.put_slice(topic.as_bytes());
        bytes.put_i32(count(partitions.len()));
        partitions.iter().for_each(|partition| bytes.put_i32(*partition));
    }
    // No user data.
    bytes.put_i32(-1);
    bytes.freeze()
}

fn read_partitions(bytes: &mut Bytes) -> Option<BTreeMap<String, Vec<i32>>> {
    let mut topics = BTreeMap::<_, Vec<i32>>::new();
    for _ in 0..read_count(bytes)? {
        let topic = read_text(bytes)?;
        let count = bytes.try_get_i32().ok()?;
        let partitions = (0..count).map(|_| bytes.try_get_i32().ok()).collect::<Option<Vec<_>>>()?;
        topics.entry(topic).or_default().extend(partitions);
    }
    Some(topics)
}

fn read_names(bytes: &mut Bytes) -> Option<Vec<String>> {
    (0..read_count(bytes)?).map(|_| read_text(bytes)).collect()
}

fn read_count(bytes: &mut Bytes) -> Option<i32> {
    bytes.try_get_i32().ok().filter(|count| *count <= TOPICS_MAX)
}

fn read_text(bytes: &mut Bytes) -> Option<String> {
    let length = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
    let text = (bytes.remaining() >= length).then(|| bytes.copy_to_bytes(length))?;
    String::from_utf8(text.into()).ok()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition as AssignedTopic;
    use kafka_protocol::messages::consumer_protocol_subscription::TopicPartition as OwnedTopic;
    use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
    use kafka_protocol::protocol::{Decodable as _, Encodable as _, StrBytes};

    use super::*;

    #[test]
    fn subscriptions_of_every_version_are_read() {
        for version in 0..=3i16 {
            let owned =
                OwnedTopic::default().with_topic(StrBytes::from("a").into()).with_partitions(vec![1, 2]);
            let subscription = ConsumerProtocolSubscription::default()
                .with_topics(vec!["a".into(), "b".into()])
                .with_user_data(Some("note".into()))
                .with_owned_partitions(if version > 0 { vec![owned] } else { Vec::new() });
            let mut bytes = BytesMut::new();
            bytes.put_i16(version);
            subscription.encode(&mut bytes, version).unwrap();
            let owned = if version > 0 { [("a".to_owned(), vec![1, 2])].into() } else { BTreeMap::new() };
            let expected = Subscription { topics: vec!["a".to_owned(), "b".to_owned()], owned };
            assert_eq!(Subscription::read(bytes.freeze()), Some(expected), "version {version}");
        }
    }

    #[test]
    fn assignments_use_kafkas_encoding() {
        let topics = [("a".to_owned(), vec![1, 2]), ("b".to_owned(), vec![0])].into();
        let mut bytes = write_assignment(&topics);
        assert_eq!(read_assignment(bytes.clone()).as_ref(), Some(&topics));
        let version = bytes.get_i16();
        let assignment = ConsumerProtocolAssignment::decode(&mut bytes, version).unwrap();
        let named = |topic: &AssignedTopic| (topic.topic.to_string(), topic.partitions.clone());
        assert_eq!(assignment.assigned_partitions.iter().map(named).collect::<BTreeMap<_, _>>(), topics);
        assert!(bytes.is_empty());
    }

    #[test]
    fn a_malformed_subscription_is_rejected() {
        assert_eq!(Subscription::read(Bytes::from_static(b"\0\0\x7f\xff\xff\xff")), None);
        assert_eq!(Subscription::read(Bytes::new()), None);
    }
}
