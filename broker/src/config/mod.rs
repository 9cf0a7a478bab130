//! Configuration by Kafka's names, types, defaults and levels.
//!
//! [`BROKER`], [`TOPIC`] and [`GROUP`] are the tables of all keys. A node starts from a file ([`load`]); what
//! is changed while it runs comes through the metadata, and [`Levels`] says which level wins.

mod broker;
mod directories;
mod file;
mod group;
mod groups;
mod key;
mod levels;
mod node;
mod pressure;
mod security;
mod table;
mod topic;

pub use broker::{BROKER, BrokerConfig};
pub(crate) use directories::{is_cordoned, log_dirs, metadata_dir, not_a_directory};
pub use file::{FileError, load, without_effect};
pub use group::{GROUP, check_group, duration_of, group_key};
pub use groups::GroupsConfig;
pub use key::{ConfigError, Key, Kind, Properties, Update};
pub use levels::{Entry, Levels, Setting, Source, broker_key};
pub use node::{Endpoint, NodeConfig, Voter};
pub use pressure::PressureConfig;
pub(crate) use security::check_enforced;
pub use topic::{TOPIC, TopicKey, inherited};
