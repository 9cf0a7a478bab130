//! The lag of the consumer groups that a broker coordinates. A background task measures it, because the end
//! offsets are on other brokers and a scrape must not wait for them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::Groups;
use futures::future::join_all;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use wire::ids::{BrokerId, Offset, TopicName, TopicPartition};
use wire::messages::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use super::exposition::{Exposition as _, keep_largest};
use crate::api::broker::Broker;
use crate::lifecycle::BrokerConnection;

const INTERVAL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of (group, topic) pairs whose lag is exported.
const SERIES_MAX: usize = 1000;
/// Lag is not exported for groups with a longer id.
const GROUP_ID_BYTES_MAX: usize = 255;
/// The timestamp that stands for the high watermark in ListOffsets.
const LATEST: i64 = -1;

/// A group's committed offsets.
type Commits = (String, Vec<(TopicPartition, Offset)>);
type Ends = HashMap<TopicPartition, Offset>;
/// The partitions whose end offsets are requested from one leader, grouped by topic.
type Wanted<'a> = BTreeMap<&'a TopicName, BTreeSet<i32>>;

/// The most recently measured consumer group lag.
#[derive(Debug, Default)]
pub(crate) struct ConsumerLag(Mutex<Measurement>);

#[derive(Clone, Debug, Default, PartialEq)]
struct Measurement {
    /// Group, topic and lag.
    series: Vec<(String, TopicName, i64)>,
    omitted: usize,
}

impl ConsumerLag {
    pub(crate) async fn measure(self: Arc<Self>, broker: Arc<Broker>) {
        let mut clients = HashMap::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let coordinators = Arc::clone(&broker.coordinators);
            // While a coordinator is loading, no lag is reported.
            let commits =
                tokio::task::spawn_blocking(move || coordinators.all_groups(commits).unwrap_or_default());
            let commits = commits.await.unwrap_or_default();
            let ends = end_offsets(&broker, &commits, &mut clients).await;
            *self.0.lock() = Measurement::new(&commits, &ends);
        }
    }
}

fn commits(groups: &Groups) -> Vec<Commits> {
    let of_group = |id| {
        let committed = |partition| {
            let offset = groups.committed_offset(&id, &partition, false).ok()??.offset;
            (offset.0 >= 0).then_some((partition, offset))
        };
        (id.to_string(), groups.committed_partitions(&id).into_iter().filter_map(committed).collect())
    };
    groups.list().map(|group| group.group_id.0).map(of_group).collect()
}

/// Fetches the high watermarks of the partitions in `commits`, with one ListOffsets request per leader. `clients`
/// caches the connections.
async fn end_offsets(
    broker: &Broker,
    commits: &[Commits],
    clients: &mut HashMap<BrokerId, BrokerConnection>,
) -> Ends {
    let image = broker.image();
    let mut ends = Ends::new();
    let mut wanted = BTreeMap::<BrokerId, Wanted<'_>>::new();
    for (name, _) in commits.iter().flat_map(|(_, offsets)| offsets) {
        match image.topic(name.topic.as_str()).and_then(|topic| topic.partitions.get(&name.partition)?.leader)
        {
            Some(leader) if leader == broker.node_id => {
                ends.extend(broker.logs.get(name).map(|log| (name.clone(), log.high_watermark())));
            }
            Some(leader) => {
                wanted.entry(leader).or_default().entry(&name.topic).or_default().insert(name.partition);
            }
            None => {}
        }
    }
    let mut previous = std::mem::take(clients);
    let requests = wanted.into_iter().map(|(leader, wanted)| {
        let request = request_ends(broker, leader, previous.remove(&leader).unwrap_or_default(), wanted);
        async move {
            (leader, tokio::time::timeout(TIMEOUT, request).await.unwrap_or_else(|late| Err(late.into())))
        }
    });
    for (leader, result) in join_all(Vec::from_iter(requests)).await {
        match result {
            Ok((client, found)) => {
                clients.insert(leader, client);
                ends.extend(found);
            }
            Err(error) => tracing::debug!(%leader, %error, "cannot get end offsets for the consumer lag"),
        }
    }
    ends
}

async fn request_ends(
    broker: &Broker,
    leader: BrokerId,
    mut connection: BrokerConnection,
    wanted: Wanted<'_>,
) -> anyhow::Result<(BrokerConnection, Ends)> {
    let address = broker.replicas.endpoint(leader, &broker.node.inter_broker_listener);
    let address = address.ok_or_else(|| anyhow::anyhow!("it has no inter-broker listener"))?;
    let client_id = format!("consumer-lag-{}", broker.node_id);
    let client = connection.get_or_connect(broker.replicas.connector(), leader, address, &client_id).await?;

    let latest =
        |partition_index| ListOffsetsPartition { partition_index, timestamp: LATEST, ..Default::default() };
    let topics = wanted.into_iter().map(|(name, partitions)| ListOffsetsTopic {
        name: name.clone(),
        partitions: partitions.into_iter().map(latest).collect(),
    });
    let request = ListOffsetsRequest { topics: topics.collect(), ..Default::default() };
    let mut ends = Ends::new();
    for topic in client.call(request).await?.topics {
        let found = topic.partitions.iter().filter(|partition| partition.error_code == 0);
        ends.extend(
            found.map(|it| (TopicPartition::new(topic.name.as_str(), it.partition_index), it.offset)),
        );
    }
    Ok((connection, ends))
}

impl Measurement {
    /// Sums the lag per group and topic, skipping partitions whose end offset is unknown.
    fn new(commits: &[Commits], ends: &Ends) -> Self {
        let mut lags = BTreeMap::<(&str, &TopicName), i64>::new();
        for (group, offsets) in commits {
            for (name, committed) in offsets {
                let Some(end) = ends.get(name) else { continue };
                let lag = lags.entry((group, &name.topic)).or_default();
                *lag = lag.saturating_add(end.0.saturating_sub(committed.0).max(0));
            }
        }
        let total = lags.len();
        let mut lags =
            Vec::from_iter(lags.into_iter().filter(|((group, _), _)| group.len() <= GROUP_ID_BYTES_MAX));
        keep_largest(&mut lags, SERIES_MAX, |(_, lag)| *lag);
        let series = lags.iter().map(|((group, topic), lag)| ((*group).to_owned(), (*topic).clone(), *lag));
        Self { series: series.collect(), omitted: total - lags.len() }
    }
}

impl Collector for ConsumerLag {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let Measurement { series, omitted } = self.0.lock().clone();
        encoder.gauges(
            "consumer_lag_offsets",
            "High watermarks minus committed offsets of a `group` in a `topic`; on the group's coordinator",
            series
                .iter()
                .map(|(group, topic, lag)| ([("group", group.as_str()), ("topic", topic.as_str())], *lag)),
        )?;
        let help = format!(
            "Consumer lags without series: all but the {SERIES_MAX} largest, and those of group ids over \
             {GROUP_ID_BYTES_MAX} bytes"
        );
        encoder.gauge("omitted_consumer_lags", &help, omitted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32, offset: i64) -> (TopicPartition, Offset) {
        (TopicPartition::new("t", partition), Offset(offset))
    }

    #[test]
    fn a_lag_is_the_sum_over_the_known_partitions_and_never_negative() {
        let commits = [("g".to_owned(), vec![at(0, 3), at(1, 5), at(2, 99), at(3, 0)])];
        let measured = Measurement::new(&commits, &[at(0, 10), at(1, 10), at(2, 10)].into());
        assert_eq!(measured, Measurement { series: vec![("g".to_owned(), "t".into(), 12)], omitted: 0 });
    }

    #[test]
    fn only_the_largest_lags_of_groups_with_short_ids_have_series() {
        let mut commits: Vec<_> =
            (1..=3000).map(|offset| (format!("g{offset}"), vec![at(0, offset)])).collect();
        commits.push(("g".repeat(256), vec![at(0, 0)]));
        let Measurement { series, omitted } = Measurement::new(&commits, &[at(0, 3000)].into());
        assert_eq!((series.len(), omitted), (1000, 2001));
        assert_eq!((series[0].2, series[999].2), (2999, 2000));
    }
}
