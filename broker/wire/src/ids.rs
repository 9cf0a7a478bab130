//! Newtypes for ids, epochs and offsets.

use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

/// The name of the metadata log's directory. It is the same as in Apache Kafka, so that a Kafka broker started on
/// this log directory does not mistake it for a topic partition.
pub const QUORUM_DIRECTORY: &str = "__cluster_metadata-0";

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A record's position in its partition, from 0.
    Offset(i64)
);
number!(
    /// A partition's leader epoch. Each batch records the epoch in which it was appended (KIP-101).
    LeaderEpoch(i32)
);
number!(
    /// `node.id` of a broker or controller.
    BrokerId(i32)
);
number!(
    /// A broker's epoch, which the controller assigns each time the broker registers. It is the offset of the
    /// registration record in the metadata log.
    BrokerEpoch(i64)
);
number!(
    /// An idempotent or transactional producer (KIP-98).
    ProducerId(i64)
);
number!(
    /// The epoch of a producer id. Older epochs are fenced.
    ProducerEpoch(i16)
);

impl Offset {
    /// The offset `count` records further on.
    #[must_use]
    pub const fn plus(self, count: i64) -> Self {
        Self(self.0.saturating_add(count))
    }
}

impl BrokerId {
    /// The protocol's value for "no broker".
    pub const NONE: Self = Self(-1);
}

impl LeaderEpoch {
    /// The protocol's value for "unknown epoch".
    pub const NONE: Self = Self(-1);
}

impl ProducerId {
    /// The id of a producer that is not idempotent.
    pub const NONE: Self = Self(-1);
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub Uuid);

        impl $name {
            /// A new random id, never one that Kafka reserves.
            #[must_use]
            pub fn random() -> Self {
                Self(random_uuid())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&uuid_to_string(self.0))
            }
        }

        impl std::str::FromStr for $name {
            type Err = ParseUuidError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                uuid_from_str(text).map(Self)
            }
        }
    };
}

id!(
    /// A topic id. A recreated topic gets a new one (KIP-516).
    TopicId
);
id!(
    /// A log directory's identity, kept in its `meta.properties` (KIP-858).
    DirectoryId
);

impl DirectoryId {
    /// The directory id of a replica that its broker has not yet assigned to a log directory.
    pub const UNASSIGNED: Self = Self(Uuid::from_u128(0));
    /// The directory id of a replica whose log directory is offline.
    pub const LOST: Self = Self(Uuid::from_u128(1));
    /// The directory id of a replica that was created before log directories had ids.
    pub const MIGRATING: Self = Self(Uuid::from_u128(2));

    /// The placeholder directory id that a broker registers while none of its log directories accepts records,
    /// because a registration must list at least one directory. It contains the broker id, because two brokers cannot
    /// register the same directory id.
    #[must_use]
    pub const fn none_usable(broker: BrokerId) -> Self {
        const PREFIX: u128 = 0x7e9b_52c4_f30d_4a61_b8d7_1c5e << 32;
        Self(Uuid::from_u128(PREFIX | broker.0 as u32 as u128))
    }

    /// The first 48 bits of every reserve id, which is the second directory id that a log directory registers with
    /// the controller while it is full. The other 80 bits come from the directory's normal id.
    const RESERVE_PREFIX: u128 = 0xade4_b1ea_ef7b;

    /// The second id that this log directory registers with the controller while it is saturated (full). A saturated
    /// directory reports its normal id as offline, so the replicas that must keep serving are reassigned to this id.
    #[must_use]
    pub const fn reserve(self) -> Self {
        Self(Uuid::from_u128(Self::RESERVE_PREFIX << 80 | self.0.as_u128() & ((1 << 80) - 1)))
    }

    /// Whether this is the [reserve id](Self::reserve) of a saturated directory.
    #[must_use]
    pub const fn is_reserve(self) -> bool {
        self.0.as_u128() >> 80 == Self::RESERVE_PREFIX
    }

    /// Whether `assigned` is this directory's id, or the alternate id that it uses while saturated.
    #[must_use]
    pub fn is_named_by(self, assigned: Self) -> bool {
        assigned == self || assigned == self.reserve()
    }
}

/// A string that is not a UUID in Kafka's base64 format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an id: 22 characters of URL-safe base64 are expected")]
pub struct ParseUuidError(String);

/// Kafka's way to write a UUID: URL-safe base64 without padding.
#[must_use]
pub fn uuid_to_string(id: Uuid) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(id.as_bytes())
}

/// Reads what [`uuid_to_string`] writes.
///
/// # Errors
/// When the text is not 16 bytes in URL-safe base64.
pub fn uuid_from_str(text: &str) -> Result<Uuid, ParseUuidError> {
    use base64::Engine as _;
    base64::engine::general_purpose::URL_SAFE_NO_PAD
        .decode(text.trim_end_matches('='))
        .ok()
        .and_then(|bytes| Uuid::from_slice(&bytes).ok())
        .ok_or_else(|| ParseUuidError(text.to_owned()))
}

/// Generates a random UUID. Like Kafka, it avoids the reserved values below 100, and ids whose base64 form starts
/// with `-`, which command-line tools would parse as a flag.
#[must_use]
pub fn random_uuid() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if id.as_u128() >= 100 && !uuid_to_string(id).starts_with('-') {
            return id;
        }
    }
}

/// A topic's name, shared rather than copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicName(Arc<str>);

impl TopicName {
    /// Whether Kafka allows a topic of this name.
    #[must_use]
    pub fn is_valid(name: &str) -> bool {
        let is_valid = |letter: u8| letter.is_ascii_alphanumeric() || b"._-".contains(&letter);
        !matches!(name, "" | "." | "..") && name.len() <= 249 && name.bytes().all(is_valid)
    }

    /// Whether coordinators keep their state in the topic.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        matches!(self.as_str(), "__consumer_offsets" | "__transaction_state" | "__share_group_state")
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl<T: AsRef<str>> From<T> for TopicName {
    fn from(name: T) -> Self {
        Self(name.as_ref().into())
    }
}

impl std::borrow::Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A topic name and a partition index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: TopicName,
    /// The partition index.
    pub partition: i32,
}

impl TopicPartition {
    /// The partition `partition` of `topic`.
    #[must_use]
    pub fn new(topic: impl AsRef<str>, partition: i32) -> Self {
        Self { topic: TopicName::from(topic), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// One partition by name and by its topic's id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicIdPartition {
    /// The topic id.
    pub topic_id: TopicId,
    /// The topic name and partition index.
    pub topic_partition: TopicPartition,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_written_as_kafka_writes_them() {
        let text = "AAAAAAAAAAAAAAAAAAAAAQ";
        assert_eq!(DirectoryId::LOST.to_string(), text);
        assert_eq!(text.parse(), Ok(DirectoryId::LOST));
        assert!("not an id".parse::<TopicId>().is_err());
        let id = TopicId::random();
        assert_eq!(id.to_string().parse(), Ok(id));
    }
}
