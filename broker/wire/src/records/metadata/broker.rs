//! Broker and controller registration records.

use uuid::Uuid;

use crate::ids::{BrokerEpoch, BrokerId, DirectoryId};
use crate::records::schema::schema;

schema! {
    /// Registers a new broker process, or amends the registration of a running broker.
    pub struct RegisterBrokerRecord(versions 0..=4, flexible 0..) {
        /// The broker id.
        broker_id: BrokerId [0..],
        /// Whether the broker is a ZooKeeper-mode broker being migrated to KRaft. Always false now.
        is_migrating_zk_broker: bool [2..],
        /// A random id that changes each time the process starts.
        incarnation_id: Uuid [0..],
        /// The broker epoch.
        broker_epoch: BrokerEpoch [0..],
        /// The node's advertised listeners.
        end_points: Vec<Endpoint> [0..],
        /// The feature levels that the node supports.
        features: Vec<SupportedFeature> [0..],
        /// The broker's `broker.rack`.
        rack: Option<String> [0..],
        /// Whether the broker is fenced. A fenced broker cannot lead a partition or join an ISR.
        fenced: bool [0..] = true,
        /// Whether the broker has started a controlled shutdown.
        in_controlled_shutdown: bool [1..],
        /// The online log directories (KIP-858).
        log_dirs: Vec<DirectoryId> [3.., tag 0],
        /// The directories that take no new replicas (KIP-1066); null until the broker has reported them.
        cordoned_log_dirs: Option<Vec<DirectoryId>> [4.., tag 1],
    }

    /// Part of a broker's registration has changed.
    pub struct BrokerRegistrationChangeRecord(versions 0..=3, flexible 0..) {
        /// The broker id.
        broker_id: BrokerId [0..],
        /// The broker epoch.
        broker_epoch: BrokerEpoch [0..],
        /// 1 when fenced, -1 when unfenced, 0 if unchanged.
        fenced: i8 [0.., tag 0],
        /// 1 when a controlled shutdown began, 0 if unchanged.
        in_controlled_shutdown: i8 [1.., tag 1],
        /// The online log directories; empty if unchanged.
        log_dirs: Vec<DirectoryId> [2.., tag 2],
        /// The cordoned directories; null if unchanged.
        cordoned_log_dirs: Option<Vec<DirectoryId>> [3.., tag 3],
    }

    /// Fences a broker. Newer controllers write [`BrokerRegistrationChangeRecord`] instead.
    pub struct FenceBrokerRecord(versions 0..=0, flexible 0..) {
        /// The broker id.
        id: BrokerId [0..],
        /// The broker epoch.
        epoch: BrokerEpoch [0..],
    }

    /// Unfences a broker. Newer controllers write [`BrokerRegistrationChangeRecord`] instead.
    pub struct UnfenceBrokerRecord(versions 0..=0, flexible 0..) {
        /// The broker id.
        id: BrokerId [0..],
        /// The broker epoch.
        epoch: BrokerEpoch [0..],
    }

    /// A broker has left permanently.
    pub struct UnregisterBrokerRecord(versions 0..=0, flexible 0..) {
        /// The broker id.
        broker_id: BrokerId [0..],
        /// The broker epoch.
        broker_epoch: BrokerEpoch [0..],
    }

    /// A controller's process has started (KIP-919).
    pub struct RegisterControllerRecord(versions 0..=0, flexible 0..) {
        /// The controller id.
        controller_id: BrokerId [0..],
        /// A random id that changes each time the process starts.
        incarnation_id: Uuid [0..],
        /// Whether the controller is ready for a migration from ZooKeeper. The field is obsolete.
        zk_migration_ready: bool [0..],
        /// The node's advertised listeners.
        end_points: Vec<Endpoint> [0..],
        /// The feature levels that the node supports.
        features: Vec<SupportedFeature> [0..],
    }

    /// Removes a controller's registration. It needs `metadata.version` 33.
    pub struct UnregisterControllerRecord(versions 0..=0, flexible 0..) {
        /// The controller.
        controller_id: BrokerId [0..],
    }

    /// An advertised listener.
    pub struct Endpoint {
        /// The listener's name.
        name: String [0..],
        /// Host name or address.
        host: String [0..],
        /// TCP port.
        port: u16 [0..],
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16 [0..],
    }

    /// The levels of one feature that a node can run with.
    pub struct SupportedFeature {
        /// For example `metadata.version`.
        name: String [0..],
        /// The lowest level.
        min_supported_version: i16 [0..],
        /// The highest level.
        max_supported_version: i16 [0..],
    }
}
