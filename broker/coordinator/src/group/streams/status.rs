//! The errors of streams group requests, and the conditions that a successful heartbeat reports.

use kafka_protocol::ResponseError;
use wire::messages::streams::{Status, StreamsGroupHeartbeatResponse};

pub(super) type Outcome<T> = Result<T, StreamsError>;

/// The error code and message of a refused request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StreamsError {
    /// The error code.
    pub error: ResponseError,
    /// The cause.
    pub message: String,
}

impl StreamsError {
    /// An error with its cause.
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self { error, message: message.into() }
    }

    pub(super) fn invalid_request(message: impl Into<String>) -> Self {
        Self::new(ResponseError::InvalidRequest, message)
    }

    pub(super) fn invalid_topology(message: impl Into<String>) -> Self {
        Self::new(ResponseError::StreamsInvalidTopology, message)
    }

    pub(super) fn unknown_member() -> Self {
        Self::new(ResponseError::UnknownMemberId, "The group has no such member.")
    }
}

impl From<ResponseError> for StreamsError {
    fn from(error: ResponseError) -> Self {
        Self::new(error, error.to_string())
    }
}

impl From<StreamsError> for StreamsGroupHeartbeatResponse {
    fn from(StreamsError { error, message }: StreamsError) -> Self {
        Self { error_code: error.code(), error_message: Some(message.into()), ..Self::default() }
    }
}

/// The status codes of a StreamsGroupHeartbeat response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatus {
    /// The member's topology epoch is behind the group's.
    StaleTopology = 0,
    /// A source topic does not exist.
    MissingSourceTopics = 1,
    /// Partition counts do not fit the topology.
    IncorrectlyPartitionedTopics = 2,
    /// Repartition or changelog topics are being created.
    MissingInternalTopics = 3,
    /// A member has asked all members to shut down.
    ShutdownApplication = 4,
    /// The assignment is postponed until the initial rebalance delay or the assignment interval has passed.
    AssignmentDelayed = 5,
    /// The member lacks a tag of `streams.rack.aware.assignment.tags`.
    MissingClientTags = 6,
}

impl StreamsStatus {
    pub(super) fn with(self, detail: impl Into<String>) -> Status {
        Status { status_code: self as i8, status_detail: detail.into().into() }
    }
}

/// Formats the first few items of a list, to bound the length of a message.
pub fn summarize(items: impl IntoIterator<Item: std::fmt::Display>) -> String {
    let mut items = items.into_iter();
    let shown: Vec<_> = items.by_ref().take(3).map(|item| format!("{:.500}", item.to_string())).collect();
    match items.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
