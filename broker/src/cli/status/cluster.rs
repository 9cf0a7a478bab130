//! Gathers the state of a cluster, starting from one broker.

use std::time::SystemTime;

use anyhow::{Context as _, bail};
use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeClusterRequest, DescribeQuorumRequest, TopicName};
use metadata::Holds;

use super::report::{Quorum, Report, Voter};
use super::{brokers, connect, in_time, now, partitions};
use crate::cli::connection::{CommandConfig, Connection};
use crate::cli::{describe, hold};

/// A voter is reported as unresponsive if the quorum leader has not heard from it for this long.
const SILENCE_MAX_MS: i64 = 5000;

/// Collects the cluster's status. Fails only if the broker at `address` cannot list the brokers or the partitions.
pub(super) async fn survey(config: &CommandConfig, address: &str) -> anyhow::Result<Report> {
    let client = connect(config, address).await?;
    let can_list_fenced = client.version::<DescribeClusterRequest>()? >= 2;
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(can_list_fenced);
    let cluster = in_time(address, async { Ok(client.call(request).await?) }).await?;
    if let Some(error) = cluster.error_code.err() {
        let reason = cluster.error_message.map_or_else(|| error.to_string(), |text| text.to_string());
        bail!("{address} cannot describe the brokers: {reason}");
    }
    let (quorum, described, listed, pauses) = tokio::join!(
        quorum(config, address),
        join_all(cluster.brokers.iter().map(|broker| brokers::describe(&client, broker))),
        partitions::list(&client, address),
        in_time(address, pauses(&client)),
    );
    let listed = listed.with_context(|| format!("listing the partitions at {address}"))?;
    let (mut brokers, saturated): (Vec<_>, Vec<_>) = described.into_iter().unzip();
    brokers.sort_by_key(|broker| broker.id);
    for broker in &mut brokers {
        (broker.leaders, broker.replicas) = listed.count_on(broker.id);
    }
    let report = Report {
        time: now(),
        cluster_id: cluster.cluster_id.to_string(),
        quorum: quorum.unwrap_or_else(|error| Quorum { error: Some(describe(&error)), ..Quorum::default() }),
        brokers,
        partitions: listed.assess(&client, address, &saturated.into_iter().flatten().collect()).await,
        pauses: pauses.ok(),
        ..Report::default()
    };
    Ok(report.assessed())
}

/// Sends DescribeQuorum on a connection of its own. The broker may take long to find a controller, and on a shared
/// connection that would hold up the responses to the other status requests.
async fn quorum(config: &CommandConfig, address: &str) -> anyhow::Result<Quorum> {
    let log = TopicData::default()
        .with_topic_name(TopicName("__cluster_metadata".into()))
        .with_partitions(vec![PartitionData::default()]);
    let client = connect(config, address).await?;
    let request = DescribeQuorumRequest::default().with_topics(vec![log]);
    let response = in_time(address, async { Ok(client.call(request).await?) }).await;
    let response = response.ok().context("no active controller responds")?;
    let log = response.topics.first().and_then(|topic| topic.partitions.first());
    match response.error_code.err().or_else(|| log?.error_code.err()) {
        None => {}
        Some(ResponseError::ClusterAuthorizationFailed) => {
            bail!("not authorized: this needs Describe on the cluster")
        }
        Some(error) => bail!("no active controller responds ({error})"),
    }
    let log = log.context("the controller's response is empty")?;
    // Use the quorum leader's clock as the current time, so that clock skew on this machine cannot make voters look
    // unresponsive. The leader reports its current time as its own last fetch timestamp, which is therefore the
    // latest one in the response.
    let now_ms = log.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or_default();
    let voters = log.current_voters.iter().map(|voter| Voter {
        id: voter.replica_id.0,
        lag: log.high_watermark.saturating_sub(voter.log_end_offset).max(0),
        responds: now_ms.saturating_sub(voter.last_fetch_timestamp) <= SILENCE_MAX_MS,
    });
    Ok(Quorum {
        leader: Some(log.leader_id.0),
        epoch: Some(log.leader_epoch),
        voters: voters.collect(),
        error: None,
    })
}

async fn pauses(client: &Connection) -> anyhow::Result<Vec<String>> {
    let is_in_force = |item: &&str| Holds::parse(item).is_ok_and(|holds| holds.any(SystemTime::now()));
    Ok(hold::current(client)
        .await?
        .split(',')
        .map(str::trim)
        .filter(is_in_force)
        .map(str::to_owned)
        .collect())
}
