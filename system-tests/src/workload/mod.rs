//! Load through a real client (librdkafka), and the histories of what it saw.

mod group;
mod history;
mod open_transactions;
mod pipeline;
mod producer;
mod reader;
mod record;
mod threads;
mod transaction;

pub use group::Group;
pub use history::{Clock, Fate, Fates, History, Outcome, Read, Sent};
pub(crate) use open_transactions::OpenTransactions;
pub use pipeline::Pipeline;
pub use producer::{Load, Producers, Written, key_of};
pub use reader::{Contents, read_all};
pub use record::{RecordId, Stamp};
