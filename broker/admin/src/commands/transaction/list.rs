//! `plimsoll transaction list`

use std::time::Duration;

use clap::Args;
use serde::Serialize;

use super::survey::Survey;
use crate::client::{Admin, OpenTransaction, Topic, Transaction};
use crate::commands::{arguments, now_ms, topic};
use crate::terminal::{Failures, Output, Table, duration, list, or_dash, quote};

#[derive(Debug, Args)]
pub struct List {
    /// List only the transactions that have written to this topic.
    #[arg(short, long, value_parser = arguments::topic)]
    topic: Option<String>,
    /// List only the hanging ones.
    #[arg(long)]
    hanging: bool,
    /// Include the transactional ids without an open transaction.
    #[arg(long, conflicts_with_all = ["hanging", "topic"])]
    all: bool,
}

#[derive(Serialize)]
struct Row {
    transactional_id: Option<String>,
    producer_id: i64,
    /// The state that the coordinator reports. A transaction that no coordinator lists is `Hanging`, or `Unknown`
    /// if the listing may be incomplete.
    state: String,
    /// The time since the transaction began or, if no coordinator knows it, since its last record.
    age_ms: Option<u64>,
    timeout_ms: Option<i32>,
    partitions: Vec<String>,
    /// The transaction's first offset in its partition. Set only if no coordinator knows the transaction.
    start_offset: Option<i64>,
}

impl List {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let topics = match &self.topic {
            Some(name) => vec![topic::find(admin, name).await?],
            None => admin.all_topics().await?,
        };
        let mut failures = Failures::default();
        if self.topic.is_none() {
            failures.merge(admin.hidden_topics(&topics, admin.cluster().await?.ids()).await);
        }
        let partitions = topics.iter().flat_map(Topic::partition_names);
        let survey = Survey::take(admin, partitions, self.all, &mut failures).await?;

        let is_wanted = |known: &&Transaction| {
            let has_topic = |topic: &String| known.partitions.iter().any(|name| name.topic.as_str() == topic);
            !self.hanging && self.topic.as_ref().is_none_or(has_topic)
        };
        let orphans: Vec<_> = survey.open.iter().filter(|open| survey.owner(open).is_none()).collect();
        let state = if survey.doubt().is_none() { "Hanging" } else { "Unknown" };
        let orphan_rows = orphans.iter().map(|open| Row::orphan(open, state));
        let rows: Vec<_> = orphan_rows.chain(survey.known.iter().filter(is_wanted).map(Row::known)).collect();

        let headings = ["TRANSACTIONAL ID", "PRODUCER", "STATE", "AGE", "TIMEOUT", "PARTITIONS"];
        let mut text = Table::new(headings, rows.iter().map(Row::cells)).to_string();
        if !orphans.is_empty() {
            if let Some(doubt) = survey.doubt() {
                text += &format!(
                    "\nAn Unknown transaction may still commit, so aborting it needs --force: {doubt}."
                );
            }
            text += "\nA hanging transaction stops read_committed consumers and compaction. To abort it:\n";
            text.extend(orphans.iter().map(|open| {
                let partition = quote(&format!("--partition={}", open.partition));
                let connection = admin.options().arguments();
                format!(
                    "  plimsoll transaction abort {connection} {partition} --start-offset={}\n",
                    open.start_offset
                )
            }));
        }
        output.result(&rows, text)?;
        failures.finish()
    }
}

impl Row {
    fn known(transaction: &Transaction) -> Self {
        Self {
            transactional_id: Some(transaction.id.clone()),
            producer_id: transaction.producer_id,
            state: transaction.state.clone(),
            age_ms: transaction.start_time_ms.filter(|_| transaction.is_unfinished()).map(age_ms),
            timeout_ms: Some(transaction.timeout_ms),
            partitions: transaction.partitions.iter().map(ToString::to_string).collect(),
            start_offset: None,
        }
    }

    fn orphan(open: &OpenTransaction, state: &str) -> Self {
        Self {
            transactional_id: None,
            producer_id: open.producer_id,
            state: state.to_owned(),
            age_ms: open.last_time_ms.map(age_ms),
            timeout_ms: None,
            partitions: vec![open.partition.to_string()],
            start_offset: Some(open.start_offset),
        }
    }

    fn cells(&self) -> [String; 6] {
        let time = |ms: u64| duration(Duration::from_millis(ms));
        [
            or_dash(self.transactional_id.as_ref()),
            self.producer_id.to_string(),
            self.state.clone(),
            or_dash(self.age_ms.map(time)),
            or_dash(self.timeout_ms.map(|ms| time(ms.unsigned_abs().into()))),
            list(&self.partitions),
        ]
    }
}

/// The time since `time_ms`, or 0 if clock skew puts that timestamp in the future.
fn age_ms(time_ms: i64) -> u64 {
    u64::try_from(now_ms().saturating_sub(time_ms)).unwrap_or_default()
}
