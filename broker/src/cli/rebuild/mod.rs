//! `plimsoll rebuild-topics`

mod cluster;
mod plan;

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use clap::Args;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{CreateTopicsRequest, MetadataRequest, TopicName};
use metadata::controller::Adoption;
use wire::client::Client;
use wire::ids::{LeaderEpoch, TopicId};

use self::cluster::Brokers;
use super::connection::{CommandConfig, Connection};
use crate::api::broker::strays::StrayLog;
use crate::api::broker::topic_creation::property;
use crate::coordinators::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal};

/// Registers topics again from the stray logs on all brokers. Start every broker first.
#[derive(Debug, Args)]
pub(super) struct RebuildTopics {
    /// Any broker of the cluster.
    #[arg(long, default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    broker: String,
    #[command(flatten)]
    config: CommandConfig,
    /// Print the plan and register nothing.
    #[arg(long)]
    dry_run: bool,
    /// Continue although a broker is unreachable or a partition has no log; such a partition starts empty.
    #[arg(long)]
    allow_missing: bool,
}

pub(super) struct Options {
    /// Limits the rebuild to this stray's topic.
    pub(super) only: Option<StrayLog>,
    pub(super) new_name: Option<String>,
    pub(super) allow_missing: bool,
    pub(super) dry_run: bool,
}

impl RebuildTopics {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { broker, config, dry_run, allow_missing } = self;
        let client = config.connect(&broker, "plimsoll-rebuild-topics").await?;
        run(&client, &Options { only: None, new_name: None, allow_missing, dry_run }).await
    }
}

pub(super) async fn run(client: &Connection, options: &Options) -> anyhow::Result<()> {
    let brokers = Brokers::connect(client, options.allow_missing).await?;
    let is_selected = |stray: &StrayLog| {
        let is_same = |only: &StrayLog| {
            only.topic == stray.topic && (stray.topic_id.is_none() || stray.topic_id == only.topic_id)
        };
        options.only.as_ref().is_none_or(is_same)
    };
    // Internal topics come last, because a coordinator drops the offsets of topics that do not exist.
    let mut topics: BTreeMap<(bool, String), Vec<StrayLog>> = BTreeMap::new();
    for stray in brokers.strays().await?.into_iter().filter(is_selected) {
        topics.entry((is_internal(&stray.topic), stray.topic.clone())).or_default().push(stray);
    }
    let (total, mut failed) = (topics.len(), 0);
    for ((internal, name), strays) in topics {
        if internal && failed > 0 {
            eprintln!("{name}: skipped until the topics above are adopted");
            failed += 1;
        } else if let Err(error) = adopt(client, &brokers, &name, strays, options).await {
            eprintln!("{name}: {error:#}");
            failed += 1;
        }
    }
    ensure!(failed == 0, "{failed} of {total} topics were not adopted; their logs are kept");
    match total {
        0 => println!("there are no stray logs"),
        _ if options.dry_run => println!("dry run: nothing was registered"),
        _ => println!(
            "done. Rebuilt topics have unlimited retention: set their configs again, and restart their clients"
        ),
    }
    Ok(())
}

async fn adopt(
    client: &Client,
    brokers: &Brokers,
    name: &str,
    strays: Vec<StrayLog>,
    options: &Options,
) -> anyhow::Result<()> {
    let strays = brokers.inspect(strays).await?;
    let name = options.new_name.as_deref().unwrap_or(name);
    let existing = describe(client, name).await?;
    let topic_id = match options.new_name {
        Some(_) => TopicId::random(),
        None => stored_id(&strays)?
            .or(existing.as_ref().map(|topic| TopicId(topic.topic_id)))
            .unwrap_or_else(TopicId::random),
    };
    let first = existing.map_or(Ok(0), |topic| check_existing(&topic, topic_id, &strays))?;
    let assignments = plan::assignments(&strays, first, options.allow_missing)?;
    assignments.iter().for_each(|(index, replicas)| println!("{name}-{index}: replicas {replicas:?}"));
    let latest = strays.iter().filter_map(|stray| stray.end).max().map_or(-1, |(epoch, _)| epoch);
    let adoption = Adoption { topic_id, leader_epoch: LeaderEpoch(latest.saturating_add(1)) };
    let topic = adoption.attach(definition(name, assignments));
    create(client, &topic, topic_id, true).await?;
    if options.dry_run {
        return Ok(());
    }
    brokers.set_topic_id(&strays, topic_id).await?;
    create(client, &topic, topic_id, false).await?;
    brokers.wait_for_adoption(&strays).await
}

/// The topic id that the strays of one name agree on.
fn stored_id(strays: &[StrayLog]) -> anyhow::Result<Option<TopicId>> {
    let mut ids = strays.iter().filter_map(|stray| stray.topic_id.as_deref());
    let Some(first) = ids.next() else { return Ok(None) };
    ensure!(
        ids.all(|id| id == first),
        "several topics had this name: choose one with `plimsoll log-dirs --adopt-stray DIRECTORY`"
    );
    Ok(Some(first.parse()?))
}

/// Checks that the strays replace no log of an existing topic, and returns its number of partitions.
fn check_existing(
    topic: &MetadataResponseTopic,
    topic_id: TopicId,
    strays: &[StrayLog],
) -> anyhow::Result<i32> {
    let is_vacant = |stray: &StrayLog| {
        let partition =
            topic.partitions.iter().find(|partition| partition.partition_index == stray.partition);
        partition.is_none_or(|partition| partition.offline_replicas.contains(&stray.broker.into()))
    };
    ensure!(
        topic.topic_id == topic_id.0 && strays.iter().all(is_vacant),
        "the topic exists with other logs. Adopt the strays under an unused name: `plimsoll log-dirs \
         --adopt-stray DIRECTORY --as TOPIC`"
    );
    Ok(topic.partitions.len().try_into()?)
}

async fn describe(client: &Client, name: &str) -> anyhow::Result<Option<MetadataResponseTopic>> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(name.to_owned().into())));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    Ok(client.call(request).await?.topics.pop().filter(|topic| !topic.topic_id.is_nil()))
}

/// The topic's own configs are lost, so no broker default may delete or compact its records.
fn definition(name: &str, assignments: BTreeMap<i32, Vec<i32>>) -> CreatableTopic {
    let policy = if [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name) { "compact" } else { "delete" };
    let assignments = assignments.into_iter().map(|(index, replicas)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.into_iter().map(Into::into).collect())
    });
    CreatableTopic::default()
        .with_name(TopicName(name.to_owned().into()))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect())
        .with_configs(vec![
            property("cleanup.policy", policy),
            property("retention.ms", "-1"),
            property("retention.bytes", "-1"),
        ])
}

async fn create(
    client: &Client,
    topic: &CreatableTopic,
    topic_id: TopicId,
    validate_only: bool,
) -> anyhow::Result<()> {
    if topic.assignments.is_empty() {
        return Ok(());
    }
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic.clone()]).with_validate_only(validate_only);
    let result = client.call(request).await?.topics.pop().context("the response names no topic")?;
    ensure!(result.error_code == 0, "{}", result.error_message.unwrap_or_default());
    ensure!(
        result.topic_id == topic_id.0,
        "the active controller cannot adopt logs: it is Apache Kafka or an older Plimsoll"
    );
    Ok(())
}
