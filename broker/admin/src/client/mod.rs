//! The admin client. It finds the broker for each request, and retries until a deadline.

mod access;
mod brokers;
mod configs;
mod connections;
mod copies;
mod details;
mod error;
mod group_offsets;
mod groups;
mod hidden;
mod listing;
mod log_dirs;
mod members;
mod move_effects;
mod moves;
mod offsets;
mod options;
mod quorum;
mod routing;
mod topics;
mod transactions;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use wire::client::{Client, ConnectError};
use wire::ids::{BrokerId, TopicPartition};

pub use brokers::{Broker, Cluster};
pub use configs::{Config, ConfigChange, ConfigSource, Resource};
pub use connections::Peer;
pub use copies::{CopyProgress, Moves, NewReplica};
pub use details::{Inspect, ReplicaDetails, Selection};
pub use error::{Error, check};
pub use log_dirs::{LogDir, Replica};
pub use moves::{Election, Reassignment};
pub use options::{ADDRESS_VARIABLE, COMMAND_CONFIG_VARIABLE, DEFAULT_ADDRESS, Options};
pub use quorum::{Quorum, QuorumMember};
pub use routing::Route;
pub use topics::{Partition, Topic};

pub(crate) use access::Guarded;
pub(crate) use configs::describe_configs;
pub(crate) use group_offsets::Committed;
pub(crate) use groups::{Group, GroupKind};
pub(crate) use members::Member;
pub(crate) use move_effects::{FOLLOWER_REPLICAS, LEADER_REPLICAS, THROTTLE_RATES};
pub(crate) use offsets::{FETCH_VERSION, Isolation, Lookup};
pub(crate) use transactions::{OpenTransaction, Transaction};

/// One result for each item (topic, partition, group, ...) of a request. No requested item is missing.
pub type Results<K, T> = BTreeMap<K, Result<T, Error>>;

/// Opens authenticated connections.
pub trait Connect: Send + Sync {
    /// Connects to `host:port`. A refused login or certificate is an error of the kind `PermissionDenied`.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Client, ConnectError>>;
}

/// A client of one cluster.
pub struct Admin {
    connector: Box<dyn Connect>,
    inspector: Option<Box<dyn Inspect>>,
    options: Options,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The addresses for requests that any broker serves, in the order in which they are tried.
    candidates: Vec<String>,
    /// The open connections, by address.
    peers: HashMap<String, Peer>,
    /// The addresses of the brokers that are not fenced.
    addresses: HashMap<BrokerId, String>,
    leaders: HashMap<TopicPartition, BrokerId>,
}

impl Admin {
    /// Connects to the first of the addresses in `options` that responds.
    ///
    /// # Errors
    /// If no address responds. Connecting is not retried, so that a wrong address or login is reported at once.
    pub async fn connect(connector: impl Connect + 'static, options: &Options) -> Result<Self, Error> {
        let state = State { candidates: options.addresses(), ..State::default() };
        let admin = Self {
            connector: Box::new(connector),
            inspector: None,
            options: options.clone(),
            state: state.into(),
        };
        admin.any_peer().await?;
        Ok(admin)
    }

    /// The options that the client was connected with.
    #[must_use]
    pub const fn options(&self) -> &Options {
        &self.options
    }

    /// The timeout of one request: half the overall timeout, which leaves time to try another broker.
    fn request_timeout(&self) -> Duration {
        self.options.timeout() / 2
    }

    /// The value for a request's timeout field, short enough that the broker responds before the client times out.
    #[must_use]
    pub fn broker_timeout_ms(&self) -> i32 {
        i32::try_from((self.request_timeout() * 2 / 3).as_millis()).unwrap_or(i32::MAX)
    }
}

/// Extracts the result of a request for a single item.
///
/// # Errors
/// The item's error.
///
/// # Panics
/// If the request had several items.
pub fn only<K, T>(results: Results<K, T>) -> Result<T, Error> {
    assert!(results.len() <= 1, "the request had one subject");
    results.into_values().next().unwrap_or(Err(Error::Omitted))
}

pub(crate) fn text(text: &str) -> kafka_protocol::protocol::StrBytes {
    text.to_owned().into()
}

pub(crate) fn topic_name(name: &str) -> kafka_protocol::messages::TopicName {
    text(name).into()
}

fn broker_ids(ids: &[kafka_protocol::messages::BrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(id.0)).collect()
}

/// Groups partitions by topic, as requests do. `entry` makes the element for one partition.
pub(crate) fn by_topic<'a, T>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    entry: impl Fn(&TopicPartition) -> T,
) -> impl Iterator<Item = (&'a str, Vec<T>)> {
    let mut topics = BTreeMap::<&str, Vec<T>>::new();
    for partition in partitions {
        topics.entry(partition.topic.as_str()).or_default().push(entry(partition));
    }
    topics.into_iter()
}
