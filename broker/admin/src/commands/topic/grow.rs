//! `plimsoll topic add-partitions`

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args, value_parser};
use kafka_protocol::messages::CreatePartitionsRequest;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use serde_json::json;

use crate::client::{Admin, Error, Peer, Route, check, only, topic_name};
use crate::commands::arguments;
use crate::terminal::{Output, count};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("number").required(true))]
pub struct AddPartitions {
    /// The topic.
    #[arg(value_parser = arguments::topic)]
    topic: String,
    /// Add this many.
    #[arg(long, group = "number", value_name = "N", value_parser = value_parser!(i32).range(1..))]
    count: Option<i32>,
    /// Add as many as it takes to have this number.
    #[arg(long, group = "number", value_name = "N", value_parser = value_parser!(i32).range(1..))]
    total: Option<i32>,
    /// Check the request, and add nothing.
    #[arg(long)]
    dry_run: bool,
}

impl AddPartitions {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let name = &self.topic;
        let topic = super::find(admin, name).await?;
        ensure!(
            !topic.is_internal,
            "{name} is internal: with more partitions, coordinators would not find their state"
        );
        let present = i32::try_from(topic.partitions.len())?;
        let total = self.total.unwrap_or_else(|| present.saturating_add(self.count.unwrap_or_default()));
        ensure!(total >= present, "topic {name} has {present} partitions, and none can be removed");

        if total > present {
            self.grow(admin, total).await.with_context(|| format!("topic {name}"))?;
        }
        let report =
            json!({"dry_run": self.dry_run, "topic": name, "added": total - present, "partitions": total});
        let verb = if self.dry_run { "would have" } else { "has" };
        output.result(&report, format_args!("Topic {name} {verb} {}.", count(total, "partition")))
    }

    async fn grow(&self, admin: &Admin, total: i32) -> Result<(), Error> {
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(&self.topic))
            .with_count(total)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(admin.broker_timeout_ms())
            .with_validate_only(self.dry_run);
        admin
            .call(Route::Any, request, |response| {
                let result = response.results.first().ok_or(Error::Omitted)?;
                check(result.error_code, result.error_message.as_deref())
            })
            .await?;

        if !self.dry_run {
            let has_grown = async |peer: &Peer| {
                let described = admin.describe_topics(peer, std::slice::from_ref(&self.topic)).await?;
                Ok(only(described)?.partition(total - 1).is_some())
            };
            admin.until_applied(has_grown).await;
        }
        Ok(())
    }
}
