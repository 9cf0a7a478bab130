//! `plimsoll topic create`

use clap::{Args, value_parser};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use serde::Serialize;

use crate::client::{Admin, Peer, Route, check, text, topic_name};
use crate::commands::arguments::{self, Replicas};
use crate::terminal::{Failures, Output, count};

/// The `CreateTopics` sentinel that selects the controller's default partition count or replication factor.
const DEFAULT: i16 = -1;

#[derive(Debug, Args)]
pub struct Create {
    /// The new topics.
    #[arg(required = true, value_name = "TOPIC", value_parser = arguments::topic)]
    topics: Vec<String>,
    /// The number of partitions. The default is the cluster's num.partitions.
    #[arg(short, long, value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replicas of each partition. The default is the cluster's default.replication.factor.
    #[arg(short, long, value_name = "N", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// The brokers of one partition, such as 1,2,3. Repeat it for each partition.
    #[arg(long, value_name = "IDS", value_parser = arguments::replicas)]
    #[arg(conflicts_with_all = ["partitions", "replication_factor"])]
    replicas: Vec<Replicas>,
    /// A config, such as retention.ms=7d or segment.bytes=256MiB. May be repeated.
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = arguments::setting)]
    config: Vec<(String, String)>,
    /// Succeed if a topic exists, and leave it as it is.
    #[arg(long)]
    if_not_exists: bool,
    /// Check the request, and create nothing.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Created {
    topic: String,
    partitions: i32,
    replication_factor: i16,
}

#[derive(Default, Serialize)]
struct Report {
    dry_run: bool,
    created: Vec<Created>,
    existing: Vec<String>,
}

impl Create {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let send = async |peer: &Peer, names: &[String]| {
            let request = CreateTopicsRequest::default()
                .with_topics(names.iter().map(|name| self.encode(name)).collect())
                .with_timeout_ms(admin.broker_timeout_ms())
                .with_validate_only(self.dry_run);
            let results = peer.call(request).await?.topics.into_iter().map(|result| {
                let created = Created {
                    topic: result.name.to_string(),
                    partitions: result.num_partitions,
                    replication_factor: result.replication_factor,
                };
                let checked = check(result.error_code, result.error_message.as_deref());
                (result.name.to_string(), checked.map(|()| created))
            });
            Ok(results.collect())
        };

        let mut failures = Failures::default();
        let mut report = Report { dry_run: self.dry_run, ..Report::default() };
        for (name, result) in admin.call_each(self.topics.clone(), |_| Route::Any, send).await {
            match result {
                Ok(created) => report.created.push(created),
                Err(error)
                    if self.if_not_exists && error.code() == Some(ResponseError::TopicAlreadyExists) =>
                {
                    report.existing.push(name);
                }
                Err(error) => failures.add(format_args!("topic {name}"), error),
            }
        }

        let names: Vec<_> = report.created.iter().map(|created| created.topic.clone()).collect();
        if !self.dry_run && !names.is_empty() {
            let exist = async |peer: &Peer| {
                Ok(admin.describe_topics(peer, &names).await?.values().all(Result::is_ok))
            };
            admin.until_applied(exist).await;
        }
        output.result(&report, report.text())?;
        failures.finish()
    }

    fn encode(&self, name: &str) -> CreatableTopic {
        let assignments = self.replicas.iter().zip(0..).map(|(Replicas(brokers), index)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(brokers.iter().map(|id| id.0.into()).collect())
        });
        let configs = self.config.iter().map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(self.partitions.unwrap_or(DEFAULT.into()))
            .with_replication_factor(self.replication_factor.unwrap_or(DEFAULT))
            .with_assignments(assignments.collect())
            .with_configs(configs.collect())
    }
}

impl Report {
    fn text(&self) -> String {
        let verb = if self.dry_run { "Would create" } else { "Created" };
        let created = self.created.iter().map(|Created { topic, partitions, replication_factor }| {
            // Print only the topic name if the response omits the partition count and replication factor. That
            // happens when the user is not authorized to describe the topic's configs.
            if *partitions < 0 {
                return format!("{verb} topic {topic}.\n");
            }
            let replicas = count(replication_factor, "replica");
            format!("{verb} topic {topic}: {} with {replicas}.\n", count(partitions, "partition"))
        });
        created.chain(self.existing.iter().map(|topic| format!("Topic {topic} exists.\n"))).collect()
    }
}
