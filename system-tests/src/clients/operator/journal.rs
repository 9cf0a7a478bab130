//! A log of the admin requests that a scenario has made, such as topic deletions and retention changes. The final
//! data loss check uses it to decide which records may legitimately be missing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_protocol::error::ResponseError;
use parking_lot::Mutex;

use super::OperatorError;

/// An event that affects which records the final data loss check expects: either an admin request or a declaration by
/// the scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    CreateTopic(String, BTreeMap<String, String>),
    DeleteTopic(String),
    ConfigureTopic(String, BTreeMap<String, String>),
    /// A change to the dynamic configs of the given broker, or to the cluster-wide defaults if the broker ID is
    /// `None`.
    ConfigureBrokers(Option<i32>, BTreeMap<String, String>),
    /// A DeleteRecords request. A negative offset means the high watermark.
    DeleteRecords {
        topic: String,
        partition: i32,
        offset: i64,
    },
    /// Declares that losing the records sent to this topic so far does not fail the test.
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
    /// The request may have taken effect: the broker responded with an ambiguous error, such as a timeout.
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

    /// Whether the scenario itself has asked for the topic's creation.
    pub(crate) fn has_created(&self, topic: &str) -> bool {
        self.0
            .lock()
            .iter()
            .any(|entry| matches!(&entry.change, Change::CreateTopic(name, _) if name == topic))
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
