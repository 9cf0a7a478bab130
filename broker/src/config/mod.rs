//! Broker, topic and group configuration, with Kafka's key names, types, defaults and precedence rules.
//!
//! [`BROKER`], [`TOPIC`] and [`GROUP`] define the config keys. A node reads its static configuration from a file with
//! [`load`], and receives dynamic configs through the metadata log. [`Levels`] resolves which value takes effect.

mod acls;
mod broker;
mod client_metrics;
mod consistency;
mod directories;
mod dynamic;
mod file;
mod formats;
mod group;
mod group_bounds;
mod group_overrides;
mod groups;
mod inert;
mod jvm;
mod key;
mod legacy;
mod levels;
mod listener;
mod listener_keys;
mod node;
mod pressure;
mod providers;
mod review;
mod security;
mod support;
mod table;
mod tiering;
mod topic;
mod topic_tiering;
mod unimplemented;

pub(crate) use broker::DEDUPE_BUFFER_SIZE;
pub use broker::{BROKER, BrokerConfig};
pub use client_metrics::CLIENT_METRICS;
pub(crate) use client_metrics::{CLIENT_PROPERTIES, client_conditions, client_metrics_key};
pub(crate) use directories::{is_cordoned, log_dirs, metadata_dir, not_a_directory};
pub(crate) use dynamic::check_dynamic;
pub use file::{FileError, load, without_effect};
pub(crate) use formats::{DOUBLES, host_limits};
pub use group::{GROUP, GROUP_UNLISTED, check_group, duration_of, group_key};
pub use group_bounds::check_group_configs;
pub(crate) use group_overrides::GroupOverrides;
pub use groups::GroupsConfig;
pub(crate) use groups::assignor_name;
pub use inert::INERT;
pub(crate) use jvm::with_jvm_options;
pub use key::{ConfigError, Key, Kind, Properties, Update};
pub use levels::{Entry, Levels, Setting, Source, broker_key};
pub(crate) use listener::{SecurityProtocol, listener_properties, security_properties};
pub use listener_keys::{LISTENER, is_sensitive, listener_key};
pub use node::{Endpoint, NodeConfig, Voter};
pub use pressure::PressureConfig;
pub(crate) use review::{Finding, load_reviewed, review, review_properties};
pub(crate) use security::{check_client_auth, check_enforced};
pub(crate) use support::unknown_keys;
pub use tiering::TieringConfig;
pub(crate) use tiering::{store_config, store_error};
pub use topic::{TOPIC, TopicKey, inherited};
pub(crate) use topic_tiering::{TopicTiering, is_tiered};
pub use unimplemented::{IRRELEVANT, KeyGroup, REFUSED, UNSUPPORTED};
