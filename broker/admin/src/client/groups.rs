//! Lists the groups of every type.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeGroupsRequest, GroupId, ListGroupsRequest};
use security::acl::Operation;
use serde::Serialize;

use super::listing::Listing;
use super::{Admin, Error, Guarded, Peer, Results, Route, check, text};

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
        ["preparingrebalance", "completingrebalance", "assigning", "reconciling"]
            .contains(&self.state.to_lowercase().as_str())
    }

    pub(crate) fn has_members(&self) -> bool {
        !["empty", "dead"].contains(&self.state.to_lowercase().as_str())
    }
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
            let missing: Vec<_> = names.iter().filter(|name| !listed.contains_key(*name)).collect();
            check_coordinates(peer, &missing).await?;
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
}

/// Fails if the broker does not coordinate one of these groups at present. ListGroups omits such a group silently.
async fn check_coordinates(peer: &Peer, names: &[&String]) -> Result<(), Error> {
    if names.is_empty() {
        return Ok(());
    }
    let ids = names.iter().map(|name| GroupId(text(name))).collect();
    let response = peer.call(DescribeGroupsRequest::default().with_groups(ids)).await?;
    let mut errors = response.groups.iter().filter_map(|group| check(group.error_code, None).err());
    errors.find(Error::is_retriable).map_or(Ok(()), Err)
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
