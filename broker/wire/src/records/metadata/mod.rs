//! The records of `__cluster_metadata`, which the active controller writes and brokers replay (KIP-500, KIP-631).

mod access;
mod broker;
mod cluster;
mod quorum;
mod topic;

pub use access::*;
pub use broker::*;
pub use cluster::*;
pub use quorum::*;
pub use topic::*;

use super::schema::{Field, SchemaError, Versioned, get_uvarint, put_uvarint};

/// The version of the framing, which precedes each record's type and version.
const FRAME_VERSION: u32 = 1;

macro_rules! metadata_records {
    ($($key:literal $name:ident($record:ident),)*) => {
        /// One record of the metadata log.
        #[derive(Clone, Debug, PartialEq)]
        #[expect(missing_docs, reason = "each variant is documented at its record")]
        pub enum MetadataRecord {
            $($name($record),)*
        }

        $(
            impl From<$record> for MetadataRecord {
                fn from(record: $record) -> Self {
                    Self::$name(record)
                }
            }
        )*

        impl MetadataRecord {
            /// Encodes the record in the lowest version that can represent it.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$name(record) => framed($key, record),)*
                }
            }

            /// Decodes a record value.
            ///
            /// # Errors
            /// When the value is corrupt, or its type or version is unknown.
            pub fn decode(mut value: &[u8]) -> Result<Self, SchemaError> {
                let input = &mut value;
                let frame_version = get_uvarint(input)?;
                let api_key = get_uvarint(input)?;
                let version = i16::try_from(get_uvarint(input)?).map_err(|_| SchemaError::Length)?;
                if frame_version != FRAME_VERSION {
                    return Err(SchemaError::Unknown { api_key, version });
                }
                match api_key {
                    $($key if $record::VERSIONS.contains(&version) => {
                        $record::decode($record::layout(version), input).map(Self::$name)
                    })*
                    _ => Err(SchemaError::Unknown { api_key, version }),
                }
            }
        }
    };
}

metadata_records! {
    0 RegisterBroker(RegisterBrokerRecord),
    1 UnregisterBroker(UnregisterBrokerRecord),
    2 Topic(TopicRecord),
    3 Partition(PartitionRecord),
    4 Config(ConfigRecord),
    5 PartitionChange(PartitionChangeRecord),
    7 FenceBroker(FenceBrokerRecord),
    8 UnfenceBroker(UnfenceBrokerRecord),
    9 RemoveTopic(RemoveTopicRecord),
    10 DelegationToken(DelegationTokenRecord),
    11 UserScramCredential(UserScramCredentialRecord),
    12 FeatureLevel(FeatureLevelRecord),
    14 ClientQuota(ClientQuotaRecord),
    15 ProducerIds(ProducerIdsRecord),
    17 BrokerRegistrationChange(BrokerRegistrationChangeRecord),
    18 AccessControlEntry(AccessControlEntryRecord),
    19 RemoveAccessControlEntry(RemoveAccessControlEntryRecord),
    20 NoOp(NoOpRecord),
    21 ZkMigrationState(ZkMigrationStateRecord),
    22 RemoveUserScramCredential(RemoveUserScramCredentialRecord),
    23 BeginTransaction(BeginTransactionRecord),
    24 EndTransaction(EndTransactionRecord),
    25 AbortTransaction(AbortTransactionRecord),
    26 RemoveDelegationToken(RemoveDelegationTokenRecord),
    27 RegisterController(RegisterControllerRecord),
    28 ClearElr(ClearElrRecord),
    29 UnregisterController(UnregisterControllerRecord),
}

fn framed<R: Versioned>(api_key: u32, record: &R) -> Vec<u8> {
    let version = record.lowest_version();
    let mut value = Vec::new();
    put_uvarint(FRAME_VERSION, &mut value);
    put_uvarint(api_key, &mut value);
    put_uvarint(version.unsigned_abs().into(), &mut value);
    record.encode(R::layout(version), &mut value);
    value
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{BrokerId, DirectoryId, TopicId};

    #[test]
    fn a_record_is_written_in_the_lowest_lossless_version() {
        let mut record = PartitionChangeRecord { topic_id: TopicId::random(), ..Default::default() };
        assert_eq!(record.lowest_version(), 0);
        record.directories = Some(vec![DirectoryId::LOST]);
        assert_eq!(record.lowest_version(), 1);
        record.eligible_leader_replicas = Some(vec![BrokerId(2)]);
        assert_eq!(record.lowest_version(), 2);
        let record = MetadataRecord::from(record);
        assert_eq!(MetadataRecord::decode(&record.encode()), Ok(record));
    }

    #[test]
    fn bytes_of_a_topic_record_are_kafkas() {
        let topic_id = TopicId(uuid::Uuid::from_u128(7));
        let value = MetadataRecord::from(TopicRecord { name: "abc".into(), topic_id }).encode();
        assert_eq!(value, b"\x01\x02\x00\x04abc\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07\x00");
    }

    #[test]
    fn damaged_records_are_errors() {
        let value =
            MetadataRecord::from(PartitionRecord { replicas: vec![BrokerId(1)], ..Default::default() })
                .encode();
        for length in 0..value.len() {
            assert!(MetadataRecord::decode(&value[..length]).is_err(), "cut at {length}");
        }
        let unknown = MetadataRecord::decode(&[1, 99, 0, 0]);
        assert_eq!(unknown, Err(SchemaError::Unknown { api_key: 99, version: 0 }));
    }
}
