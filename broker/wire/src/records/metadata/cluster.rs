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
        /// The config's value, or null to remove the config.
        value: Option<String> [0..],
    }

    /// Sets a feature's finalized level (KIP-584).
    pub struct FeatureLevelRecord(versions 0..=0, flexible 0..) {
        /// For example `metadata.version`.
        name: String [0..],
        /// The level; 0 turns the feature off.
        feature_level: i16 [0..],
    }

    /// A broker has been given a block of producer ids.
    pub struct ProducerIdsRecord(versions 0..=0, flexible 0..) {
        /// The broker id.
        broker_id: BrokerId [0..],
        /// The broker epoch.
        broker_epoch: BrokerEpoch [0..] = BrokerEpoch(-1),
        /// The first id that is still free.
        next_producer_id: ProducerId [0..],
    }

    /// Advances the log while the cluster is idle, so that metadata lag can be measured.
    pub struct NoOpRecord(versions 0..=0, flexible 0..) {}

    /// Starts a metadata transaction, whose records apply atomically (KIP-868).
    pub struct BeginTransactionRecord(versions 0..=0, flexible 0..) {
        /// A human-readable name.
        name: Option<String> [0.., tag 0],
    }

    /// Commits the records since [`BeginTransactionRecord`].
    pub struct EndTransactionRecord(versions 0..=0, flexible 0..) {}

    /// Discards the records since [`BeginTransactionRecord`].
    pub struct AbortTransactionRecord(versions 0..=0, flexible 0..) {
        /// A human-readable reason.
        reason: Option<String> [0.., tag 0],
    }

    /// The state of a migration from ZooKeeper to KRaft. The record is obsolete, but metadata logs written by Kafka
    /// may contain it.
    pub struct ZkMigrationStateRecord(versions 0..=0, flexible 0..) {
        /// The ZooKeeper migration state; 0 if there was no migration.
        zk_migration_state: i8 [0..],
    }
}
