//! `plimsoll rebuild-topics`

mod cluster;
mod plan;

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{self, Admin, Route};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{CreateTopicsRequest, MetadataRequest, TopicName};
use metadata::controller::Adoption;
use storage::Stray;
use wire::ids::{LeaderEpoch, TopicId};

use self::cluster::Brokers;
use super::connect;
use crate::api::broker::strays::{Stored, StrayLog};
use crate::api::broker::topic_creation::property;
use crate::coordinators::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal};

/// The default replication factor of a partition that is restored from remote storage.
const REPLICAS: u16 = 3;

/// Registers topics again from the stray logs on all brokers and from remote storage. Start every broker first.
#[derive(Debug, Args)]
pub(super) struct RebuildTopics {
    /// Print the plan and register nothing.
    #[arg(long)]
    dry_run: bool,
    /// Continue although a broker or remote storage is unreachable, or a partition has no log; such a partition
    /// starts empty.
    #[arg(long)]
    allow_missing: bool,
    /// The replicas of each partition that comes from remote storage, if there are so many brokers.
    #[arg(long, default_value_t = REPLICAS, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: u16,
    /// Rebuild only the topic with this id.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    topic_id: Option<TopicId>,
    /// Give that topic another name.
    #[arg(long = "as", value_name = "TOPIC", requires = "topic_id")]
    new_name: Option<String>,
    #[command(flatten)]
    connection: client::Options,
}

pub(super) struct Options {
    pub(super) only: Option<Selection>,
    pub(super) new_name: Option<String>,
    pub(super) allow_missing: bool,
    pub(super) dry_run: bool,
    pub(super) replication_factor: u16,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            only: None,
            new_name: None,
            allow_missing: false,
            dry_run: false,
            replication_factor: REPLICAS,
        }
    }
}

/// Restricts `plimsoll rebuild-topics` or `--adopt-stray` to a single topic.
pub(super) enum Selection {
    /// The topic that this stray log belongs to.
    Like(Box<StrayLog>),
    Id(String),
}

impl Selection {
    fn topic_id(&self) -> Option<&str> {
        match self {
            Self::Like(stray) => stray.topic_id.as_deref(),
            Self::Id(id) => Some(id),
        }
    }

    fn includes(&self, stray: &StrayLog) -> bool {
        let has_id = stray.topic_id.as_deref() == self.topic_id();
        match self {
            Self::Like(only) if has_id && stray.topic_id.is_some() => {
                Stray::may_be_named_after(&only.path, &only.topic, &stray.topic)
            }
            Self::Like(only) => only.topic == stray.topic && stray.topic_id.is_none(),
            Self::Id(_) => has_id,
        }
    }
}

/// The surviving logs of one topic, on brokers and in remote storage.
#[derive(Default)]
struct Found {
    strays: Vec<StrayLog>,
    stored: Vec<StrayLog>,
}

impl RebuildTopics {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { connection, dry_run, allow_missing, replication_factor, topic_id, new_name } = self;
        let admin = connect::admin(&connection).await?;
        let only = topic_id.map(|id| Selection::Id(id.to_string()));
        run(&admin, &Options { only, new_name, allow_missing, dry_run, replication_factor }).await
    }
}

pub(super) async fn run(admin: &Admin, options: &Options) -> anyhow::Result<()> {
    let brokers = Brokers::connect(admin, options.allow_missing).await?;
    let topics = find(&brokers, options).await?;
    let total = topics.len();
    let mut failed = 0;
    let mut has_strays_left = false;
    for ((internal, name, _), found) in topics {
        let has_strays = !found.strays.is_empty();
        if internal && has_strays_left {
            eprintln!("{name}: skipped until the topics above are adopted");
            failed += 1;
        } else if let Err(error) = adopt(admin, &brokers, &name, found, options).await {
            eprintln!("{name}: {error:#}");
            failed += 1;
            has_strays_left |= has_strays;
        }
    }
    ensure!(failed == 0, "{failed} of {total} topics were not adopted; their logs are kept");
    match total {
        0 if options.only.is_some() => bail!("neither a stray log nor remote storage has that topic"),
        0 => println!("there are no stray logs, and remote storage has no other topic of this cluster id"),
        _ if options.dry_run => println!("dry run: nothing was registered"),
        _ => println!(
            "done. Rebuilt topics have unlimited retention: set their configs again, and restart their clients"
        ),
    }
    Ok(())
}

/// Finds the topics to recover, in the order in which to register them. Internal topics come last, because a group
/// coordinator drops the offsets of unknown topics. Among topics with the same name, one with local logs comes
/// first.
async fn find(
    brokers: &Brokers<'_>,
    options: &Options,
) -> anyhow::Result<BTreeMap<(bool, String, bool), Found>> {
    let only = options.only.as_ref();
    let mut topics = BTreeMap::<_, Found>::new();
    let mut strays = brokers.strays().await?;
    plan::complete_names(&mut strays);
    for stray in strays {
        if only.is_none_or(|only| only.includes(&stray)) {
            topics
                .entry((is_internal(&stray.topic), stray.topic.clone(), false))
                .or_default()
                .strays
                .push(stray);
        }
    }
    if only.is_some_and(|only| only.topic_id().is_none()) {
        return Ok(topics);
    }

    let stored = match brokers.stored(only.and_then(Selection::topic_id)).await {
        Err(error) if options.allow_missing => {
            eprintln!("skipping remote storage: {error:#}");
            Vec::new()
        }
        stored => {
            stored.context("remote storage may have more records; repair it, or pass --allow-missing")?
        }
    };
    // Pair the partitions in remote storage with the local logs by topic id, not by name. If a topic was once
    // recovered under a new name, remote storage may know it by either name.
    let mut keys = BTreeMap::new();
    for (key, found) in &topics {
        keys.extend(found.strays.iter().map(|stray| (stray.topic_id.clone(), key.clone())));
    }
    for partition in stored {
        let key =
            keys.entry(partition.topic_id.clone()).or_insert_with(|| (false, partition.topic.clone(), true));
        topics.entry(key.clone()).or_default().stored.push(partition);
    }
    Ok(topics)
}

async fn adopt(
    admin: &Admin,
    brokers: &Brokers<'_>,
    name: &str,
    found: Found,
    options: &Options,
) -> anyhow::Result<()> {
    let Found { strays, mut stored } = found;
    let mut strays = brokers.inspect(strays).await?;
    // `--adopt-stray` names a log, so another one must not take its place.
    if !matches!(options.only, Some(Selection::Like(_))) {
        stored_id(&strays)?;
        let left;
        (strays, left) = plan::best_of_each_broker(strays);
        for StrayLog { broker, path, .. } in left {
            println!("{} stays a stray: broker {broker} has a later log of its partition", path.display());
        }
    }
    let name = options.new_name.as_deref().unwrap_or(name);
    let existing = describe(admin, name).await?;

    // When recovering logs under a new name, check whether an existing topic already has their topic id. If one does,
    // recover only the local records: remote storage is keyed by topic id, so the remote segments belong to that
    // topic.
    let owner = if options.new_name.is_some() { topic_with_id_of(admin, &strays).await? } else { None };
    if let Some(owner) = &owner {
        println!("{name} gets the local records of these logs; their remote records stay with {owner}");
        stored.clear();
    }
    let all = [strays.as_slice(), &stored].concat();
    let is_tiered = owner.is_none() && all.iter().any(|log| log.has_remote_records);
    let topic_id = match options.new_name {
        Some(_) if !is_tiered => TopicId::random(),
        _ => stored_id(&all)?
            .or(existing.as_ref().map(|topic| TopicId(topic.topic_id)))
            .unwrap_or_else(TopicId::random),
    };
    let first = existing.map_or(Ok(0), |topic| check_existing(&topic, topic_id, &all))?;

    let replicas = options.replication_factor.into();
    let planned = plan::from_store(&strays, &stored, &brokers.ids(), replicas, options.allow_missing)?;
    strays.extend(planned);
    let assignments = plan::assignments(&strays, first, options.allow_missing)?;
    for (index, replicas) in &assignments {
        let remote = strays.iter().filter(|it| it.partition == *index).find_map(|it| it.stored.as_ref());
        println!("{name}-{index}: replicas {replicas:?}{}", remote.map(describe_stored).unwrap_or_default());
    }
    if let Some(last) = assignments.keys().last().filter(|_| !stored.is_empty()) {
        println!(
            "{name}: remote storage has no trace of a partition that uploaded nothing. If there were any after \
             partition {last}, add them before producers start"
        );
    }

    let epochs = all
        .iter()
        .flat_map(|log| [log.end.map(|(epoch, _)| epoch), log.stored.as_ref().map(|it| it.last_epoch)]);
    let latest = epochs.flatten().max().unwrap_or(-1);
    let adoption = Adoption { topic_id, leader_epoch: LeaderEpoch(latest.saturating_add(1)) };
    let topic = adoption.attach(definition(name, assignments, is_tiered));
    create(admin, &topic, topic_id, true).await?;
    if options.dry_run {
        return Ok(());
    }
    let strays = brokers.create_planned(name, strays).await?;
    if owner.is_some() {
        brokers.forget_remote_records(&strays).await?;
    }
    brokers.set_topic_id(&strays, topic_id).await?;
    create(admin, &topic, topic_id, false).await?;
    brokers.wait_for_adoption(&strays).await
}

fn describe_stored(stored: &Stored) -> String {
    let ranges: Vec<_> = stored.offsets.iter().map(|(first, last)| format!("{first} to {last}")).collect();
    match ranges.as_slice() {
        [] => ", no records left in remote storage".to_owned(),
        [only] => format!(", offsets {only} from remote storage"),
        _ => format!(", offsets {} from remote storage, which has lost those between", ranges.join(" and ")),
    }
}

/// Returns the topic id stored in a topic's stray logs. Fails if they have different ids.
fn stored_id(strays: &[StrayLog]) -> anyhow::Result<Option<TopicId>> {
    let ids: BTreeSet<_> = strays.iter().filter_map(|stray| stray.topic_id.as_deref()).collect();
    ensure!(
        ids.len() <= 1,
        "several topics had this name, with the ids {}: choose one with `plimsoll rebuild-topics --topic-id ID`",
        Vec::from_iter(ids).join(" and ")
    );
    Ok(ids.first().map(|id| id.parse()).transpose()?)
}

/// Checks that the stray logs can be added to the existing `topic` without replacing any of its logs. Returns the
/// topic's partition count.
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
        "the topic exists with other logs. Adopt these under an unused name: {}",
        match strays.iter().all(|stray| stray.stored.is_some()) {
            true => format!("`plimsoll rebuild-topics --topic-id {topic_id} --as TOPIC`"),
            false => "`plimsoll log-dirs --adopt-stray DIRECTORY --as TOPIC`".to_owned(),
        }
    );
    Ok(topic.partitions.len().try_into()?)
}

async fn topic_metadata(
    admin: &Admin,
    topic: MetadataRequestTopic,
) -> anyhow::Result<Option<MetadataResponseTopic>> {
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    Ok(admin.call(Route::Any, request, Ok).await?.topics.pop())
}

async fn describe(admin: &Admin, name: &str) -> anyhow::Result<Option<MetadataResponseTopic>> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(name.to_owned().into())));
    Ok(topic_metadata(admin, topic).await?.filter(|topic| !topic.topic_id.is_nil()))
}

/// The name of the existing topic that shares its topic id with the tiered logs among `strays`.
async fn topic_with_id_of(admin: &Admin, strays: &[StrayLog]) -> anyhow::Result<Option<String>> {
    if !strays.iter().any(|stray| stray.has_remote_records) {
        return Ok(None);
    }
    let Some(topic_id) = stored_id(strays)? else { return Ok(None) };
    let topic = MetadataRequestTopic::default().with_topic_id(topic_id.0).with_name(None);
    let found = topic_metadata(admin, topic).await?.filter(|topic| topic.error_code == 0);
    Ok(found.and_then(|topic| Some(topic.name?.0.to_string())))
}

/// Builds the CreateTopics entry. The topic's original configs are lost, so it overrides the broker defaults that
/// could delete or compact records.
fn definition(name: &str, assignments: BTreeMap<i32, Vec<i32>>, is_tiered: bool) -> CreatableTopic {
    let policy = if [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name) { "compact" } else { "delete" };
    let assignments = assignments.into_iter().map(|(index, replicas)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.into_iter().map(Into::into).collect())
    });
    let mut configs = vec![
        property("cleanup.policy", policy),
        property("retention.ms", "-1"),
        property("retention.bytes", "-1"),
    ];
    configs.extend(is_tiered.then(|| property("remote.storage.enable", "true")));
    CreatableTopic::default()
        .with_name(TopicName(name.to_owned().into()))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect())
        .with_configs(configs)
}

async fn create(
    admin: &Admin,
    topic: &CreatableTopic,
    topic_id: TopicId,
    validate_only: bool,
) -> anyhow::Result<()> {
    if topic.assignments.is_empty() {
        return Ok(());
    }
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic.clone()]).with_validate_only(validate_only);
    // Send it once: after a lost response, a second attempt would find that the topic exists.
    let result = admin
        .call_slow(&admin.any_peer().await?, request)
        .await?
        .topics
        .pop()
        .context("the response names no topic")?;
    ensure!(result.error_code == 0, "{}", result.error_message.unwrap_or_default());
    ensure!(
        result.topic_id == topic_id.0,
        "the active controller cannot adopt logs: it is Apache Kafka or an older Plimsoll"
    );
    Ok(())
}
