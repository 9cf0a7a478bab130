//! Why a request failed, and whether another attempt may succeed.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use wire::client::{CallError, ConnectError};
use wire::ids::BrokerId;

use crate::terminal::printable;

/// The failure of a whole request, or of one item in it, such as a topic or a partition.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The connection or the login failed.
    #[error("{address}: {cause}")]
    Connect {
        /// The broker's address.
        address: String,
        /// The underlying connection or authentication error.
        cause: Arc<ConnectError>,
    },
    /// Connecting failed for every address. Holds the error for each address.
    #[error("no broker responds: {}", join(.0))]
    Unreachable(Vec<Error>),
    /// The request failed before a valid response was received.
    #[error("{address}: {cause}")]
    Call {
        /// The broker's address.
        address: String,
        /// The underlying error.
        cause: Arc<CallError>,
    },
    /// The broker did not respond in time. The request may still take effect.
    #[error("no response from {address} within {}", humantime::format_duration(*after))]
    Timeout {
        /// The broker's address.
        address: String,
        /// How long the client waited for the response.
        after: Duration,
    },
    /// The response has an error code.
    #[error("{}", refusal(*code, message.as_deref()))]
    Refused {
        /// The error code.
        code: ResponseError,
        /// The broker's explanation.
        message: Option<String>,
    },
    /// The broker is fenced or not registered.
    #[error("broker {0} is not running")]
    BrokerDown(BrokerId),
    /// The partition is offline.
    #[error("the partition has no leader")]
    NoLeader,
    /// The brokers do not agree yet on the leader of a coordinator's partition.
    #[error("its coordinator is changing")]
    CoordinatorChanging,
    /// The user is not authorized to see everything that the result depends on.
    #[error("some may be hidden, because no ACL allows Describe on the cluster")]
    Hidden,
    /// A reassignment cannot be cancelled safely, because only the replicas being added are in sync.
    #[error(
        "none of its old replicas is in sync, so cancelling the move would lose records; bring one back first"
    )]
    NoOldReplicaInSync,
    /// The response has no entry for the requested item.
    #[error("the broker's response omits it")]
    Omitted,
}

/// Turns the error code and the message of a response into a result.
///
/// # Errors
/// [`Error::Refused`] for any code but 0.
pub fn check(code: i16, message: Option<&str>) -> Result<(), Error> {
    let Some(code) = ResponseError::try_from_code(code) else { return Ok(()) };
    Err(Error::Refused { code, message: message.filter(|text| !text.is_empty()).map(str::to_owned) })
}

impl From<ResponseError> for Error {
    fn from(code: ResponseError) -> Self {
        Self::Refused { code, message: None }
    }
}

impl Error {
    /// The error code, if a broker responded with one.
    #[must_use]
    pub const fn code(&self) -> Option<ResponseError> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the same request may succeed later without an operator's help.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        use ResponseError as Code;
        match self {
            Self::Connect { cause, .. } => {
                !matches!(&**cause, ConnectError::Io(error) if error.kind() == ErrorKind::PermissionDenied)
            }
            Self::Unreachable(errors) => errors.iter().any(Self::is_retriable),
            Self::Call { cause, .. } => matches!(**cause, CallError::Closed),
            Self::Timeout { .. } | Self::BrokerDown(_) | Self::NoLeader | Self::CoordinatorChanging => true,
            // Do not retry these errors. Kafka classifies them as retriable, but an admin command should report them
            // to the user immediately.
            Self::Refused {
                code:
                    Code::UnknownTopicOrPartition
                    | Code::UnknownTopicId
                    | Code::KafkaStorageError
                    | Code::ElectionNotNeeded
                    | Code::PreferredLeaderNotAvailable
                    | Code::EligibleLeadersNotAvailable,
                ..
            }
            | Self::Hidden
            | Self::NoOldReplicaInSync
            | Self::Omitted => false,
            Self::Refused { code, .. } => code.is_retriable() || *code == Code::ConcurrentTransactions,
        }
    }

    pub(crate) const fn is_unauthorized(&self) -> bool {
        use ResponseError as Code;
        matches!(self.code(), Some(Code::ClusterAuthorizationFailed | Code::TopicAuthorizationFailed))
    }

    /// Whether the request may have taken effect although it failed.
    #[must_use]
    pub fn may_have_taken_effect(&self) -> bool {
        matches!(self, Self::Timeout { .. } | Self::Call { .. })
            || self.code() == Some(ResponseError::RequestTimedOut)
    }

    /// Whether the way the broker closed the connection suggests a `security.protocol` mismatch.
    #[must_use]
    pub fn suggests_another_protocol(&self) -> bool {
        match self {
            Self::Connect { cause, .. } => matches!(**cause, ConnectError::ApiVersions(_)),
            Self::Call { cause, .. } => matches!(**cause, CallError::Closed),
            Self::Unreachable(errors) => errors.iter().any(Self::suggests_another_protocol),
            _ => false,
        }
    }
}

fn join(errors: &[Error]) -> String {
    errors.iter().map(Error::to_string).collect::<Vec<_>>().join("; ")
}

fn refusal(code: ResponseError, message: Option<&str>) -> String {
    match message.or_else(|| explanation(code)) {
        Some(message) => format!("{} ({})", printable(message.trim_end_matches('.')), name(code)),
        None => name(code),
    }
}

/// The code's name in Kafka's documentation, such as `NOT_CONTROLLER`.
fn name(code: ResponseError) -> String {
    if let ResponseError::Unknown(number) = code {
        return format!("error {number}");
    }

    let mut name = String::new();
    for letter in code.to_string().chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// A fallback explanation of an error code, for responses without an error message.
const fn explanation(code: ResponseError) -> Option<&'static str> {
    use ResponseError as Code;
    Some(match code {
        Code::UnknownTopicOrPartition | Code::UnknownTopicId => "no such topic or partition",
        Code::TopicAuthorizationFailed => "no ACL allows this on the topic",
        Code::GroupAuthorizationFailed => "no ACL allows this on the group",
        Code::ClusterAuthorizationFailed => "no ACL allows this on the cluster",
        Code::TransactionalIdAuthorizationFailed => "no ACL allows this on the transactional id",
        Code::GroupIdNotFound => "no such group",
        Code::TransactionalIdNotFound => "no such transactional id",
        Code::NonEmptyGroup | Code::UnknownMemberId => "the group has members; stop them first",
        Code::OffsetOutOfRange => "the offset is outside the log",
        Code::PolicyViolation => "a policy forbids it",
        Code::KafkaStorageError => "the log directory is full or offline",
        Code::LogDirNotFound => "the broker has no such log directory",
        Code::NotEnoughReplicas => "fewer replicas than min.insync.replicas are in sync and have space",
        Code::MessageTooLarge => "the batch is larger than the topic's max.message.bytes",
        Code::NotController => "the cluster has no active controller",
        Code::RequestTimedOut => "the broker timed out waiting for a controller or a replica",
        Code::NoReassignmentInProgress => "the partition is not being moved",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_reason_and_the_name_of_the_code() {
        let text = |code, message| check(code, message).unwrap_err().to_string();
        assert_eq!(text(36, Some("Topic 'a\n' exists.")), r"Topic 'a\n' exists (TOPIC_ALREADY_EXISTS)");
        assert_eq!(text(69, Some("")), "no such group (GROUP_ID_NOT_FOUND)");
        assert_eq!(text(9999, None), "error 9999");
        assert!(check(0, Some("ignored")).is_ok());
    }
}
