//! `plimsoll partition elect`

use clap::{ArgGroup, Args};
use security::acl::Operation;
use serde_json::json;
use wire::ids::{BrokerId, TopicPartition};

use crate::client::{Admin, Election, Guarded, Partition, Peer};
use crate::commands::{arguments, topic};
use crate::terminal::{Consent, Failures, Output, Table, count, list, or_dash};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true))]
pub struct Elect {
    /// The partitions, such as orders-0.
    #[arg(group = "subject", value_name = "TOPIC-PARTITION", value_parser = arguments::partition)]
    partitions: Vec<TopicPartition>,
    /// All partitions of this topic.
    #[arg(short, long, group = "subject", value_parser = arguments::topic)]
    topic: Option<String>,
    /// All partitions of the cluster.
    #[arg(long, group = "subject")]
    all: bool,
    /// Give offline partitions a leader that is not in sync. The records that it lacks are lost for good.
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Elect {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        admin.rehearse(self.consent, Operation::Alter, Guarded::Cluster).await?;
        let mut failures = Failures::default();
        let mut partitions = match &self.topic {
            Some(name) => topic::find(admin, name).await?.partitions,
            None if self.all => {
                let topics = admin.all_topics().await?;
                failures.merge(admin.hidden_topics(&topics, admin.cluster().await?.ids()).await);
                topics.into_iter().flat_map(|topic| topic.partitions).collect()
            }
            None => super::find(admin, &self.partitions).await?,
        };
        partitions.retain(|partition| self.is_needed(partition));
        let names: Vec<_> = partitions.iter().map(|partition| partition.name.clone()).collect();

        if self.consent.is_dry_run() {
            failures.extend(partitions.iter().filter_map(|it| Some((&it.name, self.obstacle(it)?))));
        }
        let mut elected = Vec::new();
        let mut text =
            if names.is_empty() { "No partition needs an election.".to_owned() } else { String::new() };
        if !names.is_empty() && self.confirm(&partitions, output).await? {
            let election = if self.unclean { Election::Unclean } else { Election::Preferred };
            elected.extend(failures.keep("", admin.elect_leaders(election, names.clone()).await).into_keys());
            self.until_applied(admin, &elected).await;
            text = format!("Elected the leaders of {}.", count(elected.len(), "partition"));
        }

        let [needed, elected] =
            [names, elected].map(|names| Vec::from_iter(names.iter().map(ToString::to_string)));
        output.result(
            &json!({"dry_run": self.consent.is_dry_run(), "needed": needed, "elected": elected}),
            text,
        )?;
        failures.finish()
    }

    fn is_needed(&self, partition: &Partition) -> bool {
        if self.unclean {
            partition.leader.is_none()
        } else {
            partition.leader != partition.replicas.first().copied()
        }
    }

    /// The reason for which the controller would refuse the election.
    fn obstacle(&self, partition: &Partition) -> Option<&'static str> {
        let is_online = |broker: &BrokerId| !partition.offline.contains(broker);
        if self.unclean {
            return (!partition.replicas.iter().any(is_online)).then_some("none of its replicas is online");
        }
        let is_ready =
            partition.replicas.first().is_some_and(|it| partition.isr.contains(it) && is_online(it));
        (!is_ready).then_some("its preferred leader is down or not in sync")
    }

    async fn confirm(&self, partitions: &[Partition], output: Output) -> anyhow::Result<bool> {
        let rows = partitions.iter().map(|it| {
            [it.name.to_string(), or_dash(it.leader), list(&it.replicas), list(&it.isr), list(&it.offline)]
        });
        output.text(Table::new(["PARTITION", "LEADER", "REPLICAS", "IN SYNC", "OFFLINE"], rows));
        if !self.unclean {
            return Ok(self.consent.proceed());
        }

        output.text(
            "The records that only the offline replicas have are lost, read or not. Their number is unknown.",
        );
        self.consent
            .confirm(&format!("Hold an unclean election for {}?", count(partitions.len(), "partition")))
            .await
    }

    async fn until_applied(&self, admin: &Admin, elected: &[TopicPartition]) {
        let mut topics: Vec<_> = elected.iter().map(|name| name.topic.to_string()).collect();
        topics.dedup();
        let have_leaders = async |peer: &Peer| {
            let described = admin.describe_topics(peer, &topics).await?;
            let find = |name: &TopicPartition| {
                described.get(name.topic.as_str())?.as_ref().ok()?.partition(name.partition)
            };
            Ok(!elected.iter().filter_map(find).any(|partition| self.is_needed(partition)))
        };
        if !elected.is_empty() {
            admin.until_applied(have_leaders).await;
        }
    }
}
