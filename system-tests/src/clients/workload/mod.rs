//! Generates load with a real client (librdkafka), and records its history.

mod consumption;
mod group;
mod history;
mod keys;
mod open_transactions;
mod pace;
mod packed;
mod pipeline;
mod probe;
mod producer;
mod reader;
mod record;
mod sent_log;
mod share;
mod subscription;
mod threads;
mod transaction;

pub(crate) use consumption::{Commit, READS_MAX, Resumption};
pub use group::{Group, GroupType};
pub use history::{Clock, Fate, Fates, History, Outcome, Read, Sent};
pub use keys::key_of;
pub(crate) use keys::{Key, Keys};
pub(crate) use open_transactions::OpenTransactions;
pub use pipeline::Pipeline;
pub(crate) use probe::write_to_each;
pub use producer::{Load, LoadOptions, Producers, Written};
pub use reader::{Contents, read_all};
pub(crate) use reader::{FINAL_READER, read_records};
pub use record::{RecordId, Stamp};
pub(crate) use sent_log::{HistoryFull, RECORDS_MAX};
pub(crate) use subscription::poll_subscribed;
