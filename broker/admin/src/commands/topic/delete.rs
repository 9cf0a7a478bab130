//! `plimsoll topic delete`

use std::cell::Cell;
use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use clap::Args;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use security::acl::Operation;
use serde::Serialize;
use wire::ids::TopicId;

use crate::client::{Admin, Guarded, Peer, Results, Route, Topic, check};
use crate::commands::arguments;
use crate::commands::sizes::{RemoteSizes, Sizes};
use crate::loss::{Inventory, Loss};
use crate::terminal::{Consent, Failures, Output, bytes, count};

const ENABLE: &str = "delete.topic.enable";

#[derive(Debug, Args)]
pub struct Delete {
    /// The exact names of the topics.
    #[arg(required = true, value_name = "TOPIC", value_parser = arguments::topic)]
    topics: Vec<String>,
    /// Succeed if a topic does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Delete nothing unless the topics are known to have at most this many records.
    #[arg(long, value_name = "N")]
    max_records: Option<u64>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Default, Serialize)]
struct Report {
    dry_run: bool,
    /// The size of the replicas on the brokers that responded.
    disk_bytes: u64,
    /// The size of the segments in remote storage; `None` if it is unknown.
    remote_bytes: Option<u64>,
    loss: Loss,
    deleted: Vec<String>,
}

impl Delete {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let topics = self.find(admin).await?;
        let mut report = Report { dry_run: self.consent.is_dry_run(), ..Report::default() };
        if topics.is_empty() {
            return output.result(&report, "Nothing to delete.");
        }

        self.rehearse(admin, &topics).await?;
        let mut unmeasured = Failures::default();
        let sizes = Sizes::gather(admin, &topics, &mut unmeasured).await;
        let remote = RemoteSizes::gather(admin, &topics).await;
        let partitions = || topics.iter().flat_map(Topic::partition_names);
        let measure = async || Inventory::of(admin, partitions()).await.loss_of_all(partitions());
        report.loss = measure().await;
        report.remote_bytes = topics.iter().map(|topic| remote.topic(topic)).sum();
        report.disk_bytes =
            topics.iter().filter_map(|topic| sizes.topic(topic)).map(|size| size.total_bytes).sum();

        let names: Vec<_> = topics.iter().map(|topic| topic.name.as_str()).collect();
        let at_least = if unmeasured.is_empty() { "" } else { "at least " };
        let mut size = format!("{at_least}{}", bytes(report.disk_bytes));
        if let Some(remote_bytes @ 1..) = report.remote_bytes {
            size += &format!(" on the brokers and {} in remote storage", bytes(remote_bytes));
        }
        output.text(format_args!(
            "Deleting {} removes {}, and frees {size}.",
            names.join(", "),
            report.loss.amount()
        ));
        output.text(&report.loss);
        report.loss.ensure_within(self.max_records)?;

        let mut failures = Failures::default();
        if self.consent.confirm(&format!("Delete {}?", count(topics.len(), "topic"))).await? {
            if self.max_records.is_some() && !self.consent.is_agreed() {
                // Records may have been written during the prompt.
                measure().await.ensure_within(self.max_records)?;
            }
            for (name, result) in delete(admin, &topics).await {
                match result {
                    Ok(()) => report.deleted.push(name),
                    Err(error) if !error.may_have_taken_effect() => {
                        failures.add(format_args!("topic {name}"), error)
                    }
                    Err(_) if is_gone(admin, &name).await => report.deleted.push(name),
                    Err(error) => failures
                        .add(format_args!("topic {name}"), format_args!("{error}; it may still be deleted")),
                }
            }
        }
        if !report.deleted.is_empty() {
            let are_gone = async |peer: &Peer| {
                Ok(admin.describe_topics(peer, &report.deleted).await?.values().all(Result::is_err))
            };
            admin.until_applied(are_gone).await;
        }
        let text: String = report.deleted.iter().map(|topic| format!("Deleted topic {topic}.\n")).collect();
        output.result(&report, text)?;
        failures.finish()
    }

    /// Fails a dry run if the deletion would be refused.
    async fn rehearse(&self, admin: &Admin, topics: &[Topic]) -> anyhow::Result<()> {
        if !self.consent.is_dry_run() {
            return Ok(());
        }
        let configs = admin.config_of_any_broker(ENABLE).await?.into_iter().flatten();
        ensure!(
            configs.filter_map(|(_, config)| config.value).all(|value| value != "false"),
            "the command would fail: {ENABLE} is false"
        );
        // Delete on the cluster is enough too. Brokers do not report it, but the ACL for all operations includes Alter.
        if !admin.is_allowed(Operation::Alter, Guarded::Cluster).await? {
            for topic in topics {
                admin.rehearse(self.consent, Operation::Delete, Guarded::Topic(topic.name.as_str())).await?;
            }
        }
        Ok(())
    }

    /// Looks up all topics first, so that a wrong name fails the command before anything is deleted.
    async fn find(&self, admin: &Admin) -> anyhow::Result<Vec<Topic>> {
        let mut topics = Vec::new();
        for (name, described) in admin.topics(self.topics.clone()).await {
            match described {
                Err(error)
                    if self.if_exists && error.code() == Some(ResponseError::UnknownTopicOrPartition) => {}
                described => topics.push(described.with_context(|| format!("topic {name}"))?),
            }
        }
        topics.iter().try_for_each(super::refuse_internal)?;
        Ok(topics)
    }
}

async fn is_gone(admin: &Admin, topic: &str) -> bool {
    admin.topic(topic).await.is_err_and(|error| error.code() == Some(ResponseError::UnknownTopicOrPartition))
}

/// Deletes the topics by id, so that a topic recreated under the same name after the preview is not deleted.
async fn delete(admin: &Admin, topics: &[Topic]) -> Results<String, ()> {
    let names: BTreeMap<_, _> = topics.iter().map(|topic| (topic.id, topic.name.to_string())).collect();
    let attempts = Cell::new(0);
    let send = async |peer: &Peer, ids: &[TopicId]| {
        let is_retry = attempts.replace(attempts.get() + 1) > 0;
        let states = ids.iter().map(|id| DeleteTopicState::default().with_name(None).with_topic_id(id.0));
        let request = DeleteTopicsRequest::default()
            .with_topics(states.collect())
            .with_timeout_ms(admin.broker_timeout_ms());
        let results = peer.call(request).await?.responses.into_iter().map(|result| {
            // Treat UNKNOWN_TOPIC_ID on a retry as success: an earlier attempt may have deleted the topic.
            let was_deleted = is_retry && result.error_code == ResponseError::UnknownTopicId.code();
            let checked =
                if was_deleted { Ok(()) } else { check(result.error_code, result.error_message.as_deref()) };
            (TopicId(result.topic_id), checked)
        });
        Ok(results.collect())
    };
    let results = admin.call_each(names.keys().copied(), |_| Route::Any, send).await;
    names.into_values().zip(results.into_values()).collect()
}
