//! Lists groups or transactions at all coordinators, and finds out whether the listing is complete.
//!
//! A broker lists only the partitions of the internal topic that it believes to lead, and reports no error for the
//! others. So each broker describes that topic before and after its listing, and every partition must have one that
//! led it throughout, in the latest epoch that any broker knew.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep};
use wire::ids::{BrokerId, TopicPartition};

use super::{Admin, Cluster, Error, Peer, only};

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The groups or transactions that the coordinators listed.
pub(crate) struct Listing<T> {
    pub(crate) found: Vec<T>,
    /// The errors that may have left the listing incomplete, each with the name of what failed.
    pub(crate) gaps: Vec<(String, Error)>,
    /// Whether ACLs hide the internal topic, so that a change of coordinator would go unnoticed.
    pub(crate) is_unconfirmed: bool,
}

/// The leader epoch and the leader of each partition, as one broker knows them.
type Leaders = BTreeMap<TopicPartition, (i32, Option<BrokerId>)>;

/// What one broker knew before and after its listing.
struct Views {
    before: Leaders,
    after: Leaders,
}

impl Admin {
    /// Runs `list` on every running broker and merges the results. `topic` is the coordinators' internal topic. While
    /// one of its partitions changes its leader, the listing is repeated until the timeout.
    pub(super) async fn list_at_coordinators<T>(
        &self,
        topic: &str,
        list: impl AsyncFn(&Peer) -> Result<Vec<T>, Error>,
    ) -> Result<Listing<T>, Error> {
        let deadline = Instant::now() + self.options.timeout();
        let exchange = async |peer: &Peer| {
            let Some(before) = self.leaders_at(peer, topic).await? else {
                return Ok((list(peer).await?, None));
            };
            let found = list(peer).await?;
            Ok((found, self.leaders_at(peer, topic).await?.map(|after| Views { before, after })))
        };
        loop {
            let cluster = self.cluster().await?;
            let mut listing = Listing { found: Vec::new(), gaps: Vec::new(), is_unconfirmed: false };
            let mut views = BTreeMap::new();
            let mut failed = BTreeSet::new();
            for (broker, listed) in self.on_brokers(cluster.running(), &exchange).await {
                match listed {
                    Ok((found, view)) => {
                        listing.found.extend(found);
                        listing.is_unconfirmed |= view.is_none();
                        views.extend(view.map(|view| (broker, view)));
                    }
                    Err(error) => {
                        listing.gaps.push((format!("broker {broker}"), error));
                        failed.insert(broker);
                    }
                }
            }
            if listing.is_unconfirmed {
                let fenced = cluster.brokers.iter().filter(|broker| broker.is_fenced);
                listing.gaps.extend(fenced.map(|broker| (topic.to_owned(), Error::BrokerDown(broker.id))));
                return Ok(listing);
            }

            let mut is_changing = false;
            for (name, leader) in unlisted(&views) {
                if !is_running(&cluster, leader) {
                    listing.gaps.push((name.to_string(), Error::NoLeader));
                } else if leader.is_none_or(|leader| !failed.contains(&leader)) {
                    listing.gaps.push((name.to_string(), Error::CoordinatorChanging));
                    is_changing = true;
                }
            }
            if !is_changing || !failed.is_empty() || Instant::now() + RETRY_PAUSE >= deadline {
                return Ok(listing);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The leaders of `topic` that one broker knows; `None` if the user may not describe it.
    async fn leaders_at(&self, peer: &Peer, topic: &str) -> Result<Option<Leaders>, Error> {
        match only(self.describe_topics(peer, &[topic.to_owned()]).await?) {
            Ok(topic) => {
                let leaders = topic.partitions.into_iter().map(|it| (it.name, (it.leader_epoch, it.leader)));
                Ok(Some(leaders.collect()))
            }
            Err(error) if error.code() == Some(ResponseError::UnknownTopicOrPartition) => {
                Ok(Some(Leaders::new()))
            }
            Err(error) if error.code() == Some(ResponseError::TopicAuthorizationFailed) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn is_running(cluster: &Cluster, leader: Option<BrokerId>) -> bool {
    cluster.running().any(|broker| Some(broker) == leader)
}

/// The partitions that no broker is known to have listed, each with its latest leader.
fn unlisted(views: &BTreeMap<BrokerId, Views>) -> Vec<(&TopicPartition, Option<BrokerId>)> {
    let mut latest = BTreeMap::new();
    for (name, term) in views.values().flat_map(|views| views.before.iter().chain(&views.after)) {
        let known = latest.entry(name).or_insert(*term);
        if term.0 > known.0 {
            *known = *term;
        }
    }
    latest.retain(|name, term| {
        let own = term.1.and_then(|leader| views.get(&leader));
        !own.is_some_and(|own| own.before.get(*name) == Some(&*term) && own.after.get(*name) == Some(&*term))
    });
    latest.into_iter().map(|(name, (_, leader))| (name, leader)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_listed_only_by_its_latest_leader_throughout() {
        // Broker 1 leads in the even epochs and broker 2 in the odd ones. Epoch -1 has no topic yet.
        let view = |epoch: i32| {
            let term = (TopicPartition::new("t", 0), (epoch, Some(BrokerId(1 + epoch % 2))));
            if epoch < 0 { Leaders::new() } else { [term].into() }
        };
        let spans = Vec::from_iter((-1..3).flat_map(|before| (before..3).map(move |after| (before, after))));
        for first in &spans {
            for second in &spans {
                let views = [(1, first), (2, second)].map(|(id, (before, after))| {
                    (BrokerId(id), Views { before: view(*before), after: view(*after) })
                });
                let latest = first.1.max(second.1);
                let leader = if latest % 2 == 0 { first } else { second };
                let is_complete = latest < 0 || *leader == (latest, latest);
                assert_eq!(unlisted(&views.into()).is_empty(), is_complete, "{first:?} {second:?}");
            }
        }
    }
}
