//! Lists the groups of every type.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ListGroupsRequest;
use security::acl::Operation;
use serde::Serialize;
use wire::ids::BrokerId;

use super::{Admin, Cluster, Error, Guarded, Peer, Results, Route, check};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// A group's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum GroupKind {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Group {
    #[serde(rename = "group")]
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: GroupKind,
    pub(crate) state: String,
}

impl Group {
    pub(crate) fn is_rebalancing(&self) -> bool {
        ["preparingrebalance", "completingrebalance", "assigning"]
            .contains(&self.state.to_lowercase().as_str())
    }

    pub(crate) fn has_members(&self) -> bool {
        !["empty", "dead"].contains(&self.state.to_lowercase().as_str())
    }
}

/// The groups or transactions that the coordinators listed.
pub(crate) struct Listing<T> {
    pub(crate) found: Vec<T>,
    /// The errors that may have left the listing incomplete, each with the name of what failed.
    pub(crate) gaps: Vec<(String, Error)>,
}

impl Admin {
    /// All groups, sorted by name.
    pub(crate) async fn all_groups(&self) -> Result<Listing<Group>, Error> {
        let mut listing = self.list_at_coordinators(OFFSETS_TOPIC, list).await?;
        listing.found.sort_by(|a, b| a.name.cmp(&b.name));
        listing.found.dedup_by(|a, b| a.name == b.name);
        Ok(listing)
    }

    /// The groups with these names.
    pub(crate) async fn groups(&self, names: impl IntoIterator<Item = String>) -> Results<String, Group> {
        let send = async |peer: &Peer, names: &[String]| {
            let mut listed: BTreeMap<_, _> =
                list(peer).await?.into_iter().map(|it| (it.name.clone(), it)).collect();
            let find = |name: &String| {
                (name.clone(), listed.remove(name).ok_or(ResponseError::GroupIdNotFound.into()))
            };
            Ok(names.iter().map(find).collect())
        };
        self.call_each(names, |name| Route::Group(name.clone()), send).await
    }

    /// Whether the user sees every group. Without Describe on the cluster, ListGroups silently omits some.
    pub(crate) async fn may_list_all_groups(&self) -> Result<bool, Error> {
        self.is_allowed(Operation::Describe, Guarded::Cluster).await
    }

    /// Runs `list` on every running broker and merges the results. `topic` is the coordinators' internal topic;
    /// its offline partitions are reported as gaps in the listing.
    pub(super) async fn list_at_coordinators<T>(
        &self,
        topic: &str,
        list: impl AsyncFn(&Peer) -> Result<Vec<T>, Error>,
    ) -> Result<Listing<T>, Error> {
        let cluster = self.cluster().await?;
        let mut listing =
            Listing { found: Vec::new(), gaps: self.missing_coordinators(topic, &cluster).await };
        for (broker, listed) in self.on_brokers(cluster.running(), list).await {
            match listed {
                Ok(found) => listing.found.extend(found),
                Err(error) => listing.gaps.push((format!("broker {broker}"), error)),
            }
        }
        Ok(listing)
    }

    /// Returns an error for each leaderless partition of a coordinator's internal topic, because the groups or
    /// transactions stored in that partition are missing from every broker's listing.
    async fn missing_coordinators(&self, topic: &str, cluster: &Cluster) -> Vec<(String, Error)> {
        let is_running = |leader: BrokerId| cluster.running().any(|broker| broker == leader);
        match self.topic(topic).await {
            Ok(topic) => {
                let offline = topic.partitions.iter().filter(|it| !it.leader.is_some_and(is_running));
                offline.map(|partition| (partition.name.to_string(), Error::NoLeader)).collect()
            }
            Err(error) if error.code() == Some(ResponseError::UnknownTopicOrPartition) => Vec::new(),
            Err(error) if error.code() == Some(ResponseError::TopicAuthorizationFailed) => {
                let fenced = cluster.brokers.iter().filter(|broker| broker.is_fenced);
                fenced.map(|broker| (topic.to_owned(), Error::BrokerDown(broker.id))).collect()
            }
            Err(error) => vec![(topic.to_owned(), error)],
        }
    }
}

async fn list(peer: &Peer) -> Result<Vec<Group>, Error> {
    let response = peer.call(ListGroupsRequest::default()).await?;
    check(response.error_code, None)?;

    let groups = response.groups.iter().map(|listed| {
        let mut kinds = [GroupKind::Consumer, GroupKind::Share, GroupKind::Streams].into_iter();
        let kind = kinds.find(|kind| listed.group_type.eq_ignore_ascii_case(kind.name()));
        Group {
            name: listed.group_id.to_string(),
            kind: kind.unwrap_or(GroupKind::Classic),
            state: listed.group_state.to_string(),
        }
    });
    Ok(groups.collect())
}
