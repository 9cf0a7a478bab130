//! The coordinators' part of the broker configuration.

use coordinator::group::GroupConfig;
use coordinator::transaction::TransactionConfig;

use crate::config::{BrokerConfig, GroupsConfig, NodeConfig};

/// The coordinator settings.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// `inter.broker.listener.name`.
    pub inter_broker_listener: String,
    /// The group settings.
    pub groups: GroupConfig,
    /// The broker's keys for server-side assignment and streams groups.
    pub protocols: GroupsConfig,
    /// The transaction settings.
    pub transactions: TransactionConfig,
}

impl CoordinatorConfig {
    /// Extracts the coordinator settings from the broker's configuration.
    #[must_use]
    pub fn new(config: &BrokerConfig, node: &NodeConfig) -> Self {
        let count = |count: i32| usize::try_from(count).unwrap_or(0);
        Self {
            inter_broker_listener: node.inter_broker_listener.clone(),
            groups: GroupConfig {
                initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms.into(),
                session_timeout_min_ms: config.group_min_session_timeout_ms,
                session_timeout_max_ms: config.group_max_session_timeout_ms,
                group_size_max: count(config.group_max_size),
                consumer_session_timeout_ms: config.group_consumer_session_timeout_ms.into(),
                consumer_heartbeat_interval_ms: config.group_consumer_heartbeat_interval_ms,
                consumer_group_size_max: count(config.group_consumer_max_size),
                share_session_timeout_ms: config.group_share_session_timeout_ms.into(),
                share_heartbeat_interval_ms: config.group_share_heartbeat_interval_ms,
                share_group_size_max: count(config.group_share_max_size),
                offset_metadata_max_bytes: count(config.offset_metadata_max_bytes),
                offsets_retention_ms: i64::from(config.offsets_retention_minutes) * 60_000,
                offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms,
            },
            protocols: config.groups.clone(),
            transactions: TransactionConfig {
                timeout_max_ms: config.transaction_max_timeout_ms,
                id_expiration_ms: config.transactional_id_expiration_ms.into(),
            },
        }
    }
}
