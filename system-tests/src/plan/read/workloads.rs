//! Reads topics, producers, consumers and applications.

use rdkafka::config::ClientConfig;
use rdkafka::error::KafkaError;

use super::fields::{Field, Fields, Result};
use super::properties::topic_problem;
use super::{early_topic_name, name, node_ids, topic_name};
use crate::clients::operator::NewTopic;
use crate::clients::workload::{GroupType, Load};
use crate::plan::{Application, CommandLine, Consumer, Plan, Producer};

pub(super) const PARTITIONS_MAX: i32 = 10_000;
/// The maximum number of clients in a workload, limited because each client runs several threads.
const CLIENTS_MAX: u32 = 64;
/// The allowed record sizes. The minimum fits the record's ID and checksum.
const RECORD_BYTES: std::ops::RangeInclusive<u64> = 20..=512 << 10;

pub(super) fn topic(table: &Fields<'_>, plan: &Plan) -> Result<NewTopic> {
    let name = unique(table.required("name")?, plan.topics.iter().map(|topic| &topic.name))?;
    let nodes = i32::from(plan.cluster.nodes);
    let partitions = table.get("partitions");
    let factor = table.get("replication_factor");
    let replicas = match (table.get("replicas"), partitions.or(factor)) {
        (Some(_), Some(other)) => return Err(other.invalid("`replicas` already determines this")),
        (Some(field), None) => {
            let replicas = field.list(|partition| node_ids(partition, plan))?;
            if replicas.iter().any(|ids| Some(ids.len()) != replicas.first().map(Vec::len)) {
                return Err(field.invalid("every partition needs the same number of replicas"));
            }
            replicas
        }
        (None, _) => {
            let partitions = partitions.map_or(Ok(nodes), |count| count.integer(1..=PARTITIONS_MAX))?;
            let factor = factor.map_or(Ok(nodes.min(3)), |factor| factor.integer(1..=nodes))?;
            (0..partitions)
                .map(|first| (first..first + factor).map(|place| place % nodes + 1).collect())
                .collect()
        }
    };
    let configs = table.optional("config", |config| config.settings(topic_problem))?.unwrap_or_default();
    Ok(NewTopic { name, replicas, configs })
}

pub(super) fn producer(table: &Fields<'_>, plan: &Plan) -> Result<Producer> {
    let field = table.required("topic")?;
    let (name, autostart) = topic_and_autostart(table, plan)?;
    if plan.producers.iter().any(|producer| producer.load.topic == name) {
        return Err(field.invalid(format!("{name} has a [[producer]] already; raise its `count` instead")));
    }
    let topic = plan.topics.iter().find(|topic| topic.name == name);
    let policy =
        topic.and_then(|topic| topic.configs.get("cleanup.policy")).or(plan.broker.get("log.cleanup.policy"));
    let rate = |rate: Field<'_>| match rate.as_text() {
        Some("unlimited") => Ok(None),
        Some(_) => Err(rate.expected("records a second, or \"unlimited\"")),
        None => rate.integer(1..=1_000_000).map(Some),
    };
    let load = Load {
        partitions: topic.and_then(|topic| i32::try_from(topic.replicas.len()).ok()).unwrap_or(1),
        topic: name,
        producers: table.optional("count", |count| count.integer(1..=CLIENTS_MAX))?.unwrap_or(1),
        records_per_second: table.optional("rate", rate)?.unwrap_or(Some(200)),
        record_bytes: table.optional("record_size", |size| size.size(RECORD_BYTES))?.unwrap_or(1 << 10)
            as usize,
        transaction_records: table.optional("transaction_records", |count| count.integer(1..=1_000_000))?,
        compacted: policy.is_some_and(|policy| policy.contains("compact")),
        client: table
            .optional("config", |config| config.settings(client_problem))?
            .into_iter()
            .flatten()
            .collect(),
    };
    let check = table.optional("check", Field::boolean)?.unwrap_or(true);
    let max_latency = table.optional("max_latency", |field| match check {
        true => field.duration(),
        false => Err(field.invalid("it needs `check = true`")),
    })?;
    let tombstones = table.optional("tombstones", Field::boolean)?.unwrap_or(false);
    Ok(Producer { load, check, max_latency, tombstones, autostart })
}

fn topic_and_autostart(table: &Fields<'_>, plan: &Plan) -> Result<(String, bool)> {
    let field = table.required("topic")?;
    let autostart = table.optional("autostart", Field::boolean)?.unwrap_or(true);
    let topic = if autostart { early_topic_name(field, plan) } else { topic_name(field, plan) };
    Ok((topic?, autostart))
}

fn client_problem(key: &str, value: &str) -> Option<String> {
    if ["bootstrap.servers", "metadata.broker.list", "transactional.id"].contains(&key) {
        return Some("the runner sets this property itself".into());
    }
    match ClientConfig::new().set(key, value).create_native_config().err()? {
        KafkaError::ClientConfig(_, reason, ..) => Some(format!("librdkafka refuses it: {reason}")),
        error => Some(error.to_string()),
    }
}

pub(super) fn consumer(table: &Fields<'_>, plan: &Plan) -> Result<Consumer> {
    let (topic, autostart) = topic_and_autostart(table, plan)?;
    Ok(Consumer {
        group: unique(table.required("group")?, plan.consumers.iter().map(|consumer| &consumer.group))?,
        topic,
        autostart,
        members: table.optional("members", |count| count.integer(1..=CLIENTS_MAX))?.unwrap_or(1),
        kind: table.optional("type", group_type)?.unwrap_or_default(),
    })
}

fn group_type(field: Field<'_>) -> Result<GroupType> {
    let found = GroupType::ALL.iter().copied().find(|kind| field.as_text() == Some(kind.name()));
    found.ok_or_else(|| {
        field.expected(format!(
            "one of {}",
            Vec::from_iter(GroupType::ALL.iter().map(|kind| kind.name())).join(", ")
        ))
    })
}

pub(super) fn application(table: &Fields<'_>, plan: &Plan) -> Result<Application> {
    Ok(Application {
        name: unique(table.required("name")?, plan.applications.iter().map(|other| &other.name))?,
        command: command(table.required("command")?)?,
        environment: table.optional("env", |env| env.settings(|_, _| None))?.unwrap_or_default(),
        autostart: table.optional("autostart", Field::boolean)?.unwrap_or(true),
        restart: table.optional("restart", Field::boolean)?.unwrap_or(false),
        wait_for_exit: table.optional("wait_for_exit", Field::boolean)?.unwrap_or(false),
    })
}

pub(super) fn command(field: Field<'_>) -> Result<CommandLine> {
    match field.as_text() {
        Some(script) if !script.trim().is_empty() => Ok(CommandLine::Shell(field.text()?.into())),
        None if field.as_list().is_some() => field.list(Field::scalar).map(CommandLine::Words),
        _ => Err(field.expected("a shell command, or a list of a program and its arguments")),
    }
}

fn unique<'a>(field: Field<'_>, mut taken: impl Iterator<Item = &'a String>) -> Result<String> {
    let name = name(field)?;
    if taken.any(|other| other == name) {
        Err(field.invalid(format!("{name} is defined twice")))
    } else {
        Ok(name.into())
    }
}
