//! What a scenario has asked a cluster to do with its topics. The checker derives from this which records may
//! be missing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_protocol::error::ResponseError;
use parking_lot::Mutex;

use super::OperatorError;

/// An admin request, or a fact that the scenario declares to the history checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    CreateTopic(String, BTreeMap<String, String>),
    DeleteTopic(String),
    ConfigureTopic(String, BTreeMap<String, String>),
    /// Dynamic properties of one broker, or the cluster's defaults.
    ConfigureBrokers(Option<i32>, BTreeMap<String, String>),
    /// A DeleteRecords request. A negative offset means the high watermark.
    DeleteRecords {
        topic: String,
        partition: i32,
        offset: i64,
    },
    /// The records that were sent to this topic until now may be lost.
    DeclareLoss(String),
    /// The test's producers send tombstones to this topic.
    DeclareTombstones(String),
    /// A broker's clock may make records appear this much older than they are.
    DeclareClockSkew(Duration),
}

/// Whether an admin request took effect, as far as the client can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Confirmed,
    /// The response was an error, such as a timeout, that does not rule out an effect.
    Possible,
    /// There was no response, so a broker may carry the request out at any later time.
    Pending,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) change: Change,
    pub(crate) effect: Effect,
    /// When the request ended.
    pub(crate) at: Instant,
}

/// The ordered log of admin changes to one cluster, shared by all its admin clients.
#[derive(Debug, Default)]
pub(crate) struct Journal(Mutex<Vec<Entry>>);

impl Journal {
    pub(crate) fn declare(&self, change: Change) {
        self.0.lock().push(Entry { change, effect: Effect::Confirmed, at: Instant::now() });
    }

    /// Runs a request, and records it unless it certainly had no effect.
    pub(super) fn record(
        &self,
        change: Change,
        request: impl FnOnce() -> Result<(), OperatorError>,
    ) -> Result<(), OperatorError> {
        let result = request();
        if let Some(effect) = effect(&result) {
            self.0.lock().push(Entry { change, effect, at: Instant::now() });
        }
        result
    }

    pub(crate) fn entries(&self) -> Vec<Entry> {
        self.0.lock().clone()
    }
}

fn effect(result: &Result<(), OperatorError>) -> Option<Effect> {
    use ResponseError::{
        ClusterAuthorizationFailed, InvalidConfig, InvalidRequest, OffsetOutOfRange, PolicyViolation,
        TopicAlreadyExists, TopicAuthorizationFailed,
    };
    match result {
        Ok(()) => Some(Effect::Confirmed),
        Err(OperatorError::Unreachable(_)) => Some(Effect::Pending),
        Err(
            OperatorError::Unknown(_)
            | OperatorError::Refused {
                code:
                    ClusterAuthorizationFailed
                    | InvalidConfig
                    | InvalidRequest
                    | OffsetOutOfRange
                    | PolicyViolation
                    | TopicAlreadyExists
                    | TopicAuthorizationFailed,
                ..
            },
        ) => None,
        Err(OperatorError::Refused { .. }) => Some(Effect::Possible),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timed_out_request_is_recorded_and_an_invalid_one_is_not() {
        let journal = Journal::default();
        for code in [ResponseError::InvalidConfig, ResponseError::RequestTimedOut] {
            let refusal = OperatorError::Refused { operation: String::new(), code, message: String::new() };
            journal.record(Change::DeleteTopic("t".into()), || Err(refusal)).unwrap_err();
        }
        let effects: Vec<_> = journal.entries().iter().map(|entry| entry.effect).collect();
        assert_eq!(effects, [Effect::Possible]);
    }
}
