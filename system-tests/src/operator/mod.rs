//! Admin operations over Kafka's protocol: topics, configs and log directories.
//!
//! The client library offers no log directories and no reassignments, and hides which broker said what; so
//! these requests are made directly. Records travel through the real client (see [`crate::workload`]),
//! except when replicas are compared.

mod brokers;
mod connection;
mod groups;
mod journal;
mod leaders;
mod log_dirs;
mod offsets;
mod replicas;
mod topics;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kafka_protocol::error::ResponseError;

use connection::Answered;
pub use connection::CallError;
pub(crate) use connection::{CLIENT_ID, Connection, encode};
pub(crate) use journal::{Change, Effect, Entry, Journal};
pub use leaders::QuorumView;
pub use log_dirs::LogDir;
pub(crate) use replicas::{PartitionOffsets, ReplicaContents, ReplicaReader, StoredRecord};
pub use topics::{NewTopic, PartitionView};

/// The timeout of one request. The caller waits for its effect.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Why something that an operator asked for was not done.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// The broker, or the last of several, gave no response.
    #[error(transparent)]
    Unreachable(#[from] CallError),
    /// The cluster has no such node.
    #[error("there is no node {0}")]
    Unknown(i32),
    /// The cluster refused; the code is the protocol's.
    #[error("{operation} was refused: {code}{}{message}", if message.is_empty() { "" } else { ": " })]
    Refused {
        /// The operation.
        operation: String,
        /// Kafka's error code.
        code: ResponseError,
        /// The broker's own words, where it gave any.
        message: String,
    },
}

impl OperatorError {
    /// Kafka's error code, where the cluster answered with one.
    #[must_use]
    pub const fn code(&self) -> Option<ResponseError> {
        match self {
            Self::Unreachable(_) | Self::Unknown(_) => None,
            Self::Refused { code, .. } => Some(*code),
        }
    }
}

/// An operator with the addresses of every broker.
#[derive(Clone, Debug)]
pub struct Operator {
    brokers: Vec<(i32, SocketAddr)>,
    /// The place of the broker that answered last: one that hangs is not asked first every time.
    answering: Arc<AtomicUsize>,
    journal: Arc<Journal>,
}

// Released callers may rely on these. The journal's lock would remove them, but a panic leaves it usable.
impl std::panic::UnwindSafe for Operator {}
impl std::panic::RefUnwindSafe for Operator {}

impl Operator {
    /// An operator who knows these brokers, by node id.
    #[must_use]
    pub fn new(brokers: Vec<(i32, SocketAddr)>) -> Self {
        Self { brokers, answering: Arc::default(), journal: Arc::default() }
    }

    /// Notes this operator's changes in a cluster's journal.
    pub(crate) fn with_journal(self, journal: &Arc<Journal>) -> Self {
        Self { journal: Arc::clone(journal), ..self }
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Asks one broker after the other, from the one that answered last, until one answers.
    fn ask_any<R: Answered>(&self, request: &R, version: i16) -> Result<R::Response, OperatorError> {
        self.ask_in_turn(request, version).map(|(response, _)| response)
    }

    /// As [`ask_any`](Self::ask_any), but says also whether another may have done it before, and not said so.
    fn ask_in_turn<R: Answered>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<(R::Response, bool), OperatorError> {
        let mut last = OperatorError::Unknown(0);
        let mut is_repeated = false;
        let first = self.answering.load(Ordering::Relaxed);
        let from_there = self.brokers.iter().enumerate().cycle().skip(first).take(self.brokers.len());
        for (place, (node, _)) in from_there {
            match self.ask(*node, request, version) {
                Ok(response) => {
                    self.answering.store(place, Ordering::Relaxed);
                    return Ok((response, is_repeated));
                }
                Err(error) => {
                    is_repeated |= matches!(&error, OperatorError::Unreachable(call) if call.may_be_done());
                    last = error;
                }
            }
        }
        Err(last)
    }

    /// Asks one broker.
    fn ask<R: Answered>(&self, node: i32, request: &R, version: i16) -> Result<R::Response, OperatorError> {
        Ok(connection::call(self.address(node)?, request, version, REQUEST_TIMEOUT)?)
    }

    fn address(&self, node: i32) -> Result<SocketAddr, OperatorError> {
        let found = self.brokers.iter().find(|(id, _)| *id == node);
        found.map(|(_, address)| *address).ok_or(OperatorError::Unknown(node))
    }
}

/// Turns an error code of a response into a refusal.
fn accepted(
    operation: impl FnOnce() -> String,
    code: i16,
    message: Option<&str>,
) -> Result<(), OperatorError> {
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(code) => Err(OperatorError::Refused {
            operation: operation(),
            code,
            message: message.unwrap_or_default().to_owned(),
        }),
    }
}
