//! Admin operations over Kafka's protocol: topics, configs and log directories.
//!
//! These requests are sent directly, because librdkafka lacks the log directory and reassignment APIs and hides
//! which broker responded. Records are produced and consumed with librdkafka (see [`crate::clients::workload`]), except
//! when replicas are compared.

mod brokers;
mod committed;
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
use kafka_protocol::protocol::Request;

pub(crate) use committed::Committed;
pub(crate) use journal::{Change, Effect, Entry, Journal};
pub use leaders::QuorumView;
pub use log_dirs::LogDir;
pub(crate) use replicas::{PartitionOffsets, ReplicaContents, ReplicaReader, StoredRecord};
pub use topics::{NewTopic, PartitionView};

pub use crate::protocol::CallError;
pub(crate) use crate::protocol::{CLIENT_ID, Connection};

/// The timeout of one admin request. Callers wait separately for the change to take effect.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A failed admin operation.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// No broker responded. Holds the error from the last broker tried.
    #[error(transparent)]
    Unreachable(#[from] CallError),
    /// The cluster has no such node.
    #[error("there is no node {0}")]
    Unknown(i32),
    /// The cluster returned an error code.
    #[error("{operation} was refused: {code}{}{message}", if message.is_empty() { "" } else { ": " })]
    Refused {
        /// The operation.
        operation: String,
        /// Kafka's error code.
        code: ResponseError,
        /// The broker's error message, if any.
        message: String,
    },
}

impl OperatorError {
    /// Returns the Kafka error code, if the operation failed because a broker returned one.
    #[must_use]
    pub const fn code(&self) -> Option<ResponseError> {
        match self {
            Self::Unreachable(_) | Self::Unknown(_) => None,
            Self::Refused { code, .. } => Some(*code),
        }
    }
}

/// An admin client that knows every broker's address.
#[derive(Clone, Debug)]
pub struct Operator {
    brokers: Vec<(i32, SocketAddr)>,
    /// The index of the broker that responded last. It is tried first, to avoid waiting on a hung one again.
    last_responder: Arc<AtomicUsize>,
    journal: Arc<Journal>,
}

// Implement `UnwindSafe` and `RefUnwindSafe` explicitly to keep the public API backward compatible. The mutex in
// `journal` prevents the automatic implementations, but it remains usable after a panic.
impl std::panic::UnwindSafe for Operator {}
impl std::panic::RefUnwindSafe for Operator {}

impl Operator {
    /// Creates a client for these node IDs and addresses.
    #[must_use]
    pub fn new(brokers: Vec<(i32, SocketAddr)>) -> Self {
        Self { brokers, last_responder: Arc::default(), journal: Arc::default() }
    }

    /// Makes this client record its admin requests in `journal`, so that the final data loss check knows which
    /// records were deleted on purpose.
    pub(crate) fn with_journal(self, journal: &Arc<Journal>) -> Self {
        Self { journal: Arc::clone(journal), ..self }
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Tries each broker in turn, starting with the last one that responded.
    fn call_any<R: Request>(&self, request: &R, version: i16) -> Result<R::Response, OperatorError> {
        self.call_with_failover(request, version).map(|(response, _)| response)
    }

    /// Like [`call_any`](Self::call_any), but also returns whether an earlier attempt may have taken effect.
    fn call_with_failover<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<(R::Response, bool), OperatorError> {
        let mut last = OperatorError::Unknown(0);
        let mut may_be_duplicate = false;
        let first = self.last_responder.load(Ordering::Relaxed);
        let rotated = self.brokers.iter().enumerate().cycle().skip(first).take(self.brokers.len());
        for (index, (node, _)) in rotated {
            match self.call_node(*node, request, version) {
                Ok(response) => {
                    self.last_responder.store(index, Ordering::Relaxed);
                    return Ok((response, may_be_duplicate));
                }
                Err(error) => {
                    may_be_duplicate |=
                        matches!(&error, OperatorError::Unreachable(call) if call.may_have_taken_effect());
                    last = error;
                }
            }
        }
        Err(last)
    }

    /// Sends a request to one broker.
    fn call_node<R: Request>(
        &self,
        node: i32,
        request: &R,
        version: i16,
    ) -> Result<R::Response, OperatorError> {
        Ok(Connection::open(self.address(node)?, REQUEST_TIMEOUT)?.call(request, version)?)
    }

    fn address(&self, node: i32) -> Result<SocketAddr, OperatorError> {
        let found = self.brokers.iter().find(|(id, _)| *id == node);
        found.map(|(_, address)| *address).ok_or(OperatorError::Unknown(node))
    }
}

/// Converts a response's error code into a `Result`.
fn check_error_code(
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
