//! Gathers the state of a cluster.

use std::time::SystemTime;

use admin::client::{Admin, Error};
use anyhow::Context as _;
use futures::future::join_all;
use kafka_protocol::ResponseError;
use metadata::Holds;

use super::report::{Quorum, Report, Voter};
use super::{brokers, now, partitions};

pub(super) struct Clients {
    pub(super) admin: Admin,
    /// A client for DescribeQuorum alone. A broker may take long to find a controller, and on a shared connection that
    /// would hold up the responses to the other requests.
    pub(super) quorum: Admin,
}

impl Clients {
    /// Collects the cluster's status. Fails only if no broker lists the brokers and the partitions.
    pub(super) async fn survey(&self) -> anyhow::Result<Report> {
        let admin = &self.admin;
        let cluster = admin.cluster().await.context("describing the brokers")?;
        let list = async {
            let topics = admin.all_topics().await.context("listing the partitions")?;
            anyhow::Ok((admin.hidden_topics(&topics, cluster.ids()).await, topics))
        };
        let (quorum, described, listed, pauses) = tokio::join!(
            quorum(&self.quorum),
            join_all(cluster.brokers.iter().map(|broker| brokers::describe(admin, broker))),
            list,
            pauses(admin),
        );
        let (hidden, topics) = listed?;

        let (mut brokers, saturated): (Vec<_>, Vec<_>) = described.into_iter().unzip();
        for broker in &mut brokers {
            (broker.leaders, broker.replicas) = partitions::count_on(&topics, broker.id);
        }
        let mut partitions =
            partitions::assess(admin, &topics, &saturated.into_iter().flatten().collect()).await;
        partitions.hidden = hidden.lines();
        let report = Report {
            time: now(),
            cluster_id: cluster.id,
            quorum,
            brokers,
            partitions,
            pauses: pauses.ok(),
            ..Report::default()
        };
        Ok(report.assessed())
    }
}

async fn quorum(admin: &Admin) -> Quorum {
    // Retries for the whole timeout would delay the report of a cluster without a controller.
    let error = match tokio::time::timeout(admin.options().timeout() / 2, admin.quorum()).await {
        Ok(Ok(quorum)) => {
            let voters =
                quorum.voters.iter().map(|it| Voter { id: it.id.0, lag: it.lag, responds: it.responds });
            return Quorum {
                leader: Some(quorum.leader.0),
                epoch: Some(quorum.epoch),
                voters: voters.collect(),
                error: None,
            };
        }
        Ok(Err(error)) if error.code() == Some(ResponseError::ClusterAuthorizationFailed) => {
            "not authorized: this needs Describe on the cluster".to_owned()
        }
        Ok(Err(error)) => format!("no active controller responds ({error})"),
        Err(_) => "no active controller responds".to_owned(),
    };
    Quorum { error: Some(error), ..Quorum::default() }
}

async fn pauses(admin: &Admin) -> Result<Vec<String>, Error> {
    let is_in_force = |item: &&str| Holds::parse(item).is_ok_and(|holds| holds.any(SystemTime::now()));
    let held = admin.held_movements().await?;
    Ok(held.split(',').map(str::trim).filter(is_in_force).map(str::to_owned).collect())
}
