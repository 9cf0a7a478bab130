//! `plimsoll transaction abort`

use anyhow::{Context as _, bail, ensure};
use clap::{ArgGroup, Args};
use serde_json::json;
use wire::ids::TopicPartition;

use super::survey::Survey;
use crate::client::{Admin, OpenTransaction, Transaction, only};
use crate::commands::arguments;
use crate::terminal::{Consent, Failures, Output, list, printable};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true))]
pub struct Abort {
    /// The transaction's id. Its producer is fenced.
    #[arg(group = "subject", value_name = "TRANSACTIONAL-ID")]
    id: Option<String>,
    /// Name the transaction by a partition that it is open in, as a hanging one has no id.
    #[arg(long, group = "subject", requires = "start_offset", value_name = "TOPIC-PARTITION")]
    #[arg(value_parser = arguments::partition)]
    partition: Option<TopicPartition>,
    /// Its first offset in that partition.
    #[arg(long, conflicts_with = "id", value_name = "OFFSET")]
    start_offset: Option<i64>,
    /// Abort it in that partition although a coordinator may know it. It may then commit in the others.
    #[arg(long, conflicts_with = "id")]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

enum Subject {
    /// A transaction that its coordinator knows, and can abort in all partitions.
    Known(Transaction),
    Hanging(OpenTransaction),
}

impl Abort {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let subject = match (&self.id, &self.partition) {
            (_, Some(partition)) => self.find_in(admin, partition).await?,
            (id, None) => {
                let id = id.clone().unwrap_or_default();
                let found = only(admin.transactions([id.clone()]).await);
                Subject::Known(found.with_context(|| format!("transactional id {}", printable(&id)))?)
            }
        };

        let (id, producer_id, partitions) = match &subject {
            Subject::Known(known) => (Some(&known.id), known.producer_id, known.partitions.clone()),
            Subject::Hanging(open) => (None, open.producer_id, vec![open.partition.clone()]),
        };
        output.text(subject.effect()?);
        let is_agreed = self.consent.confirm("Abort it?").await?;
        if is_agreed {
            subject.abort(admin).await?;
        }

        let report = json!({
            "dry_run": self.consent.is_dry_run(),
            "transactional_id": id,
            "producer_id": producer_id,
            "partitions": Vec::from_iter(partitions.iter().map(ToString::to_string)),
        });
        output.result(&report, if is_agreed { "Aborted the transaction." } else { "" })
    }

    async fn find_in(&self, admin: &Admin, partition: &TopicPartition) -> anyhow::Result<Subject> {
        let mut failures = Failures::default();
        let survey = Survey::take(admin, [partition.clone()], false, &mut failures).await?;
        let Some(open) = survey.open.iter().find(|open| Some(open.start_offset) == self.start_offset) else {
            failures.finish()?;
            let starts = list(survey.open.iter().map(|open| open.start_offset));
            bail!(
                "no open transaction of {partition} starts at that offset; the open ones start at: {starts}"
            );
        };

        if let Some(owner) = survey.owner(open) {
            return Ok(Subject::Known(owner.clone()));
        }
        if let Some(doubt) = survey.doubt().filter(|_| !self.force) {
            let causes = String::from_iter(failures.lines().iter().map(|line| format!("\n  {line}")));
            bail!("a coordinator may still commit the transaction, so this needs --force: {doubt}{causes}");
        }
        Ok(Subject::Hanging(open.clone()))
    }
}

impl Subject {
    fn effect(&self) -> anyhow::Result<String> {
        match self {
            Self::Known(known) => {
                let id = printable(&known.id);
                ensure!(
                    known.is_ongoing(),
                    "transactional id {id} has no transaction to abort: it is {}",
                    known.state
                );
                Ok(format!(
                    "Aborting {id} discards its records in {}, and fences its producer.",
                    list(&known.partitions)
                ))
            }
            Self::Hanging(OpenTransaction { partition, producer_id, start_offset, .. }) => Ok(format!(
                "No coordinator lists the transaction of producer {producer_id}. Aborting it discards its records in \
                 {partition} from offset {start_offset} on."
            )),
        }
    }

    /// Aborts the transaction after checking that it is still open. The check avoids aborting a newer transaction
    /// that the producer began during the confirmation prompt.
    async fn abort(&self, admin: &Admin) -> anyhow::Result<()> {
        const ENDED: &str = "nothing was changed: the transaction has ended meanwhile";
        match self {
            Self::Known(known) => {
                let now = only(admin.transactions([known.id.clone()]).await)?;
                ensure!(now.is_ongoing() && now.start_time_ms == known.start_time_ms, ENDED);
                Ok(admin.fence_producer(known).await?)
            }
            Self::Hanging(open) => {
                let now = only(admin.open_transactions([open.partition.clone()]).await)?;
                ensure!(now.iter().any(|it| it.start_offset == open.start_offset), ENDED);
                Ok(admin.write_abort_marker(open).await?)
            }
        }
    }
}
