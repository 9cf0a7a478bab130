//! The cluster's brokers.

use kafka_protocol::messages::DescribeClusterRequest;
use wire::ids::BrokerId;

use super::{Admin, Error, Peer, Route, check};

/// The version from which DescribeCluster can list fenced brokers.
const FENCED_VERSION: i16 = 2;

/// A cluster and its registered brokers.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Cluster {
    /// The cluster id.
    pub id: String,
    /// The brokers, sorted by id. Apache Kafka before 4.0 omits fenced brokers.
    pub brokers: Vec<Broker>,
}

/// A registered broker.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Broker {
    /// The broker's `node.id`.
    pub id: BrokerId,
    /// Its advertised `host:port`.
    pub address: String,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// Whether the broker is fenced: stopped, starting, or cut off from the controller.
    pub is_fenced: bool,
}

impl Cluster {
    /// The ids of all registered brokers.
    pub fn ids(&self) -> impl Iterator<Item = BrokerId> {
        self.brokers.iter().map(|broker| broker.id)
    }

    /// The brokers that are not fenced.
    pub fn running(&self) -> impl Iterator<Item = BrokerId> {
        self.brokers.iter().filter(|broker| !broker.is_fenced).map(|broker| broker.id)
    }

    /// The broker with this id.
    #[must_use]
    pub fn broker(&self, id: BrokerId) -> Option<&Broker> {
        self.brokers.iter().find(|broker| broker.id == id)
    }
}

impl Admin {
    /// Lists the brokers.
    ///
    /// # Errors
    /// If no broker responds in time.
    pub async fn cluster(&self) -> Result<Cluster, Error> {
        self.with_peer(Route::Any, async |peer| self.describe_cluster(peer).await).await
    }

    /// Sends DescribeCluster, and caches the brokers' addresses.
    pub(crate) async fn describe_cluster(&self, peer: &Peer) -> Result<Cluster, Error> {
        let lists_fenced = peer.version::<DescribeClusterRequest>()? >= FENCED_VERSION;
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(lists_fenced);
        let response = peer.call(request).await?;
        check(response.error_code, response.error_message.as_deref())?;

        let brokers = response.brokers.iter().map(|broker| Broker {
            id: BrokerId(broker.broker_id.0),
            address: wire::address::join(&broker.host, u16::try_from(broker.port).unwrap_or_default()),
            rack: broker.rack.as_ref().map(ToString::to_string),
            is_fenced: broker.is_fenced,
        });
        let mut brokers = Vec::from_iter(brokers);
        brokers.sort_by_key(|broker| broker.id);

        let mut state = self.state.lock();
        state.addresses.clear();
        for broker in brokers.iter().filter(|broker| !broker.is_fenced) {
            state.addresses.insert(broker.id, broker.address.clone());
            if !state.candidates.contains(&broker.address) {
                state.candidates.push(broker.address.clone());
            }
        }
        Ok(Cluster { id: response.cluster_id.to_string(), brokers })
    }
}
