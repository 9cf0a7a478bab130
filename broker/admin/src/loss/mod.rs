//! The records that a command would delete, and the groups that have not read them. Every plan uses this calculation.

mod inventory;
mod readers;

use std::fmt;

use anyhow::{bail, ensure};
use serde::Serialize;

use crate::terminal::{Failures, Table, count};
pub use inventory::Inventory;
pub use readers::Readers;
pub(crate) use readers::existing;

/// The maximum number of partitions in the text output. The JSON output lists all partitions.
const ROWS_MAX: usize = 20;

/// The records that a command would delete from whole logs, on every replica and in remote storage. Counts are
/// differences of offsets, so they include transaction markers. The default is no loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Loss {
    /// The number of records; `None` if it is unknown.
    records: Option<u64>,
    bound: Bound,
    partitions: Vec<Deleted>,
    unread: Vec<Unread>,
    /// The reasons why more records may be lost than are listed, or more groups may lose some.
    unknown: Vec<String>,
    warnings: Vec<String>,
}

/// How the number of records relates to what will be gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Bound {
    Exactly,
    AtMost,
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Deleted {
    topic: String,
    partition: i32,
    first_offset: i64,
    last_offset: i64,
    records: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Unread {
    group: String,
    topic: String,
    records: u64,
}

impl Default for Loss {
    fn default() -> Self {
        Self {
            records: Some(0),
            bound: Bound::Exactly,
            partitions: Vec::new(),
            unread: Vec::new(),
            unknown: Vec::new(),
            warnings: Vec::new(),
        }
    }
}

impl Loss {
    /// Marks the count as an upper bound.
    #[must_use]
    pub fn at_most(self) -> Self {
        Self { bound: self.bound.max(Bound::AtMost), ..self }
    }

    /// Makes the count unknown, if there are any `causes`.
    #[must_use]
    pub fn unless(mut self, causes: &Failures) -> Self {
        if !causes.is_empty() {
            self.records = None;
            self.bound = Bound::Unknown;
            self.unknown.extend(causes.lines());
        }
        self
    }

    /// The most records that are deleted; `None` if that is unknown.
    #[must_use]
    pub const fn records_max(&self) -> Option<u64> {
        self.records
    }

    /// Each group that loses unread records, with their number.
    pub fn unread(&self) -> impl Iterator<Item = (&str, u64)> {
        self.unread.iter().map(|unread| (unread.group.as_str(), unread.records))
    }

    /// Whether [`Self::unread`] may lack groups or records.
    #[must_use]
    pub const fn is_unread_incomplete(&self) -> bool {
        !self.unknown.is_empty()
    }

    /// The side effects of the deletion.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The count as text, such as `2 records`, `at most 2 records` or `an unknown number of records`.
    #[must_use]
    pub fn amount(&self) -> String {
        match self.records {
            None => "an unknown number of records".to_owned(),
            Some(records @ 1..) if self.bound == Bound::AtMost => {
                format!("at most {}", count(records, "record"))
            }
            Some(records) => count(records, "record"),
        }
    }

    /// Fails unless the loss is known to be within `--max-records`.
    pub(crate) fn ensure_within(&self, records_max: Option<u64>) -> anyhow::Result<()> {
        let Some(records_max) = records_max else { return Ok(()) };
        let Some(records) = self.records else {
            bail!("nothing was deleted: the loss is unknown, so it may exceed --max-records={records_max}");
        };
        ensure!(
            records <= records_max,
            "nothing was deleted: the loss is now {}, more than --max-records={records_max}",
            self.amount()
        );
        Ok(())
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.partitions.is_empty() {
            let rows = self.partitions.iter().take(ROWS_MAX).map(|deleted| {
                let Deleted { topic, partition, first_offset, last_offset, records } = deleted;
                [
                    format!("{topic}-{partition}"),
                    format!("{first_offset} to {last_offset}"),
                    records.to_string(),
                ]
            });
            let records = if self.bound == Bound::Exactly { "RECORDS" } else { "RECORDS, AT MOST" };
            write!(f, "{}", Table::new(["PARTITION", "DELETED OFFSETS", records], rows))?;
        }
        if self.partitions.len() > ROWS_MAX {
            writeln!(f, "and {}", count(self.partitions.len() - ROWS_MAX, "more partition"))?;
        }

        if !self.unread.is_empty() {
            let rows =
                self.unread.iter().map(|it| [it.group.clone(), it.topic.clone(), it.records.to_string()]);
            let unread = if self.bound == Bound::AtMost {
                "UNREAD RECORDS DELETED, AT MOST"
            } else {
                "UNREAD RECORDS DELETED"
            };
            write!(f, "\n{}", Table::new(["GROUP", "TOPIC", unread], rows))?;
        } else if self.unknown.is_empty() && !self.partitions.is_empty() {
            writeln!(f, "No group loses unread records.")?;
        }
        self.warnings.iter().try_for_each(|warning| writeln!(f, "{warning}"))?;
        if !self.unknown.is_empty() {
            writeln!(f, "More may be lost, because this is unknown:\n  {}", self.unknown.join("\n  "))?;
        }
        Ok(())
    }
}
