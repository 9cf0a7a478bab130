//! Moves the metadata between Apache Kafka's controllers and Plimsoll's, while all of them are stopped.
//!
//! Each voter's log is [saved](SavedLog), the most up-to-date one is [chosen](Handover), and every voter
//! replaces its files by a snapshot of it. `docs/operating/migration.md` has the procedure.

mod handover;
mod kafka_format;
mod kafka_log;
mod kafka_state;
mod own_log;
mod saved;
mod seed;
mod staging;

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use wire::ids::BrokerId;

pub use handover::Handover;
pub use kafka_format::kafkas_first_records;
pub use kafka_log::superseded_files;
pub use saved::SavedLog;
pub use seed::Footprint;
pub use staging::{admit_kafka, finish_interrupted, is_interrupted, lock_out_kafka};

use super::{has_begun, has_kafkas_log};

/// The program, Apache Kafka or Plimsoll, that wrote the files in a metadata log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    /// An Apache Kafka node.
    Kafka,
    /// A Plimsoll controller.
    Plimsoll,
}

impl Owner {
    /// The owner of `__cluster_metadata-0`; `None` if no controller has run there.
    #[must_use]
    pub fn of(directory: &Path) -> Option<Self> {
        if has_begun(directory) {
            Some(Self::Plimsoll)
        } else {
            has_kafkas_log(directory).then_some(Self::Kafka)
        }
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Kafka => "Apache Kafka",
            Self::Plimsoll => "Plimsoll",
        })
    }
}

/// Why the metadata cannot be moved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum MigrationError {
    #[error("cannot {operation} {}: {source}", path.display())]
    Io { operation: &'static str, path: PathBuf, source: io::Error },
    #[error("{} {reason}", path.display())]
    Unusable { path: PathBuf, reason: String },
    #[error("no saved log holds any metadata")]
    Empty,
    #[error("the saved logs do not belong together: {0}")]
    Mismatch(String),
    #[error(
        "the saved logs of controllers {} are missing. Run `plimsoll migrate save` on each stopped controller, and \
         pass all files with --from; --without names a controller whose disk is lost",
        list(.0)
    )]
    Missing(Vec<BrokerId>),
    #[error("controllers {} are no majority of the voters, so their logs may lack committed metadata", list(.0))]
    Minority(Vec<BrokerId>),
}

impl MigrationError {
    fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { operation, path: path.to_owned(), source }
    }

    fn unusable(path: &Path, reason: impl ToString) -> Self {
        Self::Unusable { path: path.to_owned(), reason: reason.to_string() }
    }
}

fn list<'a>(ids: impl IntoIterator<Item = &'a BrokerId>) -> String {
    ids.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
