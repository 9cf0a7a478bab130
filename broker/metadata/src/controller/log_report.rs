//! A broker's report of missing logs, and of the log ends of partitions without a leader.
//!
//! The report travels as a tagged field of an otherwise empty AssignReplicasToDirs request, which Apache
//! Kafka's controller accepts and ignores.

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId};
use wire::records::schema::{Field, Layout, SchemaError};

use super::tagged;

/// A broker lists this feature in its registration to announce that it reports its missing logs and log end offsets.
/// The feature is never finalized.
pub const LOG_REPORT_FEATURE: &str = "plimsoll.log.report.version";

/// The tag of the field that carries the report, far above Kafka's own tags. A new encoding needs a new tag.
const TAG: i32 = 10_966;

/// The end of a log, ordered first by the epoch of the last record, then by length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The leader epoch of the last record.
    pub epoch: LeaderEpoch,
    /// The offset after the last record.
    pub offset: Offset,
}

impl LogEnd {
    /// The end of a log that never had a record.
    pub const EMPTY: Self = Self { epoch: LeaderEpoch::NONE, offset: Offset(0) };
}

/// The state of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// The log was not found at start-up. Its end is unknown, since the broker may still restore it from a stray
    /// partition directory.
    Missing,
    /// The log may exist, but cannot be opened.
    Unreadable,
    /// The log is open.
    Open(LogEnd),
}

impl LogState {
    pub(super) fn end(self) -> Option<LogEnd> {
        match self {
            Self::Missing | Self::Unreadable => None,
            Self::Open(end) => Some(end),
        }
    }
}

/// The report on one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// The topic.
    pub topic: TopicId,
    /// The partition index.
    pub partition: i32,
    /// The partition's leader epoch as the broker knows it. The controller trusts the reported log end only while
    /// this epoch is current, because the log can change under a later leader.
    pub leader_epoch: LeaderEpoch,
    /// The state of the log.
    pub state: LogState,
}

impl LogReport {
    /// Builds the request that replaces all earlier reports of this broker.
    #[must_use]
    pub fn request(broker: BrokerId, epoch: BrokerEpoch, reports: Vec<Self>) -> AssignReplicasToDirsRequest {
        tagged::attach(tagged::empty_request(broker, epoch), TAG, &reports)
    }

    pub(super) fn read(request: &AssignReplicasToDirsRequest) -> Result<Option<Vec<Self>>, SchemaError> {
        tagged::read(request, TAG)
    }
}

impl Field for LogReport {
    fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
        self.topic.encode(layout, out);
        self.partition.encode(layout, out);
        self.leader_epoch.encode(layout, out);
        let (kind, end): (i8, _) = match self.state {
            LogState::Open(end) => (0, end),
            LogState::Missing => (1, LogEnd::EMPTY),
            LogState::Unreadable => (2, LogEnd::EMPTY),
        };
        kind.encode(layout, out);
        end.epoch.encode(layout, out);
        end.offset.encode(layout, out);
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        let topic = Field::decode(layout, input)?;
        let partition = Field::decode(layout, input)?;
        let leader_epoch = Field::decode(layout, input)?;
        let kind = i8::decode(layout, input)?;
        let end = LogEnd { epoch: Field::decode(layout, input)?, offset: Field::decode(layout, input)? };
        let state = match kind {
            0 => LogState::Open(end),
            1 => LogState::Missing,
            _ => LogState::Unreadable,
        };
        Ok(Self { topic, partition, leader_epoch, state })
    }
}
