//! Cluster-wide records: configs, features, producer ids and metadata transactions.

use crate::ids::{BrokerEpoch, BrokerId, ProducerId};
use crate::records::schema::schema;

schema! {
    /// A config has been set or removed.
    pub struct ConfigRecord(versions 0..=0, flexible 0..) {
        /// 2 for a topic, 4 for a broker, 16 for client metrics, 32 for a group.
        resource_type: i8 [0..],
        /// The topic's name, or the broker's id; empty for the default of all brokers.
        resource_name: String [0..],
        /// The config's key.
        name: String [0..],
        /// Its value, or null when it is removed.
        value: Option<String> [0..],
    }

    /// The cluster runs with another level of a feature (KIP-584).
    pub struct FeatureLevelRecord(versions 0..=0, flexible 0..) {
        /// For example `metadata.version`.
        name: String [0..],
        /// The level; 0 turns the feature off.
        feature_level: i16 [0..],
    }

    /// A broker has been given a block of producer ids.
    pub struct ProducerIdsRecord(versions 0..=0, flexible 0..) {
        /// To whom.
        broker_id: BrokerId [0..],
        /// In which registration.
        broker_epoch: BrokerEpoch [0..] = BrokerEpoch(-1),
        /// The first id that is still free.
        next_producer_id: ProducerId [0..],
    }

    /// Says only that the controller is alive: offsets continue, so that lag can be measured.
    pub struct NoOpRecord(versions 0..=0, flexible 0..) {}

    /// Records from here on count only together (KIP-868).
    pub struct BeginTransactionRecord(versions 0..=0, flexible 0..) {
        /// For people who read the log.
        name: Option<String> [0.., tag 0],
    }

    /// The records since [`BeginTransactionRecord`] count.
    pub struct EndTransactionRecord(versions 0..=0, flexible 0..) {}

    /// The records since [`BeginTransactionRecord`] are void.
    pub struct AbortTransactionRecord(versions 0..=0, flexible 0..) {
        /// For people who read the log.
        reason: Option<String> [0.., tag 0],
    }

    /// Left from the migration off ZooKeeper.
    pub struct ZkMigrationStateRecord(versions 0..=0, flexible 0..) {
        /// 0 for none.
        zk_migration_state: i8 [0..],
    }
}
