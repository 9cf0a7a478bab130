//! The latest leader epochs of a reported log, from which the controller can tell whether it contains another log.

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use wire::ids::{LeaderEpoch, Offset, TopicId};
use wire::records::schema::{Field, Layout, SchemaError};

use super::log_report::LogEnd;
use super::tagged;

/// The tag of the field that carries the histories, next to that of the reports. Older controllers ignore it.
const TAG: i32 = 10_969;

/// The most epochs that are reported for one log.
const EPOCHS_MAX: usize = 32;

/// The leader epochs that wrote the end of one replica's log. It accompanies the replica's
/// [`LogReport`](super::LogReport).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogHistory {
    topic: TopicId,
    partition: i32,
    start: Offset,
    epochs: Vec<EpochStart>,
    /// The end of the records that the replica knows to be committed.
    pub(super) committed: LogEnd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct EpochStart(LeaderEpoch, Offset);

impl LogHistory {
    /// The history of a log that starts at `start`. `epochs` has each epoch with its first offset, in rising order.
    #[must_use]
    pub fn new(topic: TopicId, partition: i32, start: Offset, epochs: &[(LeaderEpoch, Offset)]) -> Self {
        let latest = epochs.iter().skip(epochs.len().saturating_sub(EPOCHS_MAX));
        let epochs = latest.map(|(epoch, at)| EpochStart(*epoch, *at)).collect();
        Self { topic, partition, start, epochs, committed: LogEnd::EMPTY }
    }

    /// Adds the replica's high watermark, with the epoch of the record before it.
    #[must_use]
    pub fn with_committed(self, committed: LogEnd) -> Self {
        Self { committed, ..self }
    }

    /// Adds histories to a request from [`LogReport::request`](super::LogReport::request).
    #[must_use]
    pub fn attach(histories: Vec<Self>, request: AssignReplicasToDirsRequest) -> AssignReplicasToDirsRequest {
        tagged::attach(request, TAG, &histories)
    }

    pub(super) fn read(request: &AssignReplicasToDirsRequest) -> Result<Vec<Self>, SchemaError> {
        Ok(tagged::read(request, TAG)?.unwrap_or_default())
    }

    pub(super) const fn id(&self) -> (TopicId, i32) {
        (self.topic, self.partition)
    }

    /// Whether the record before `end` was written in the epoch of `end`, or is below the log start offset. The
    /// caller must know that this log reaches `end`.
    pub(super) fn agrees_at(&self, end: LogEnd) -> bool {
        let writer = self.epochs.iter().rfind(|EpochStart(_, first)| *first < end.offset);
        end.offset <= self.start || writer.is_some_and(|EpochStart(epoch, _)| *epoch == end.epoch)
    }

    pub(super) fn starts_before(&self, end: LogEnd) -> bool {
        self.start < end.offset
    }

    /// Whether a later leader than that of `end` wrote a record before it. An earlier one would prove no divergence,
    /// because the copy of a compacted log can lack whole epochs.
    pub(super) fn diverges_before(&self, end: LogEnd) -> bool {
        self.epochs.iter().any(|EpochStart(epoch, first)| *epoch > end.epoch && *first < end.offset)
    }
}

impl Field for EpochStart {
    fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
        self.0.encode(layout, out);
        self.1.encode(layout, out);
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        Ok(Self(Field::decode(layout, input)?, Field::decode(layout, input)?))
    }
}

impl Field for LogHistory {
    fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
        self.topic.encode(layout, out);
        self.partition.encode(layout, out);
        self.start.encode(layout, out);
        self.epochs.encode(layout, out);
        self.committed.epoch.encode(layout, out);
        self.committed.offset.encode(layout, out);
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        Ok(Self {
            topic: Field::decode(layout, input)?,
            partition: Field::decode(layout, input)?,
            start: Field::decode(layout, input)?,
            epochs: Field::decode(layout, input)?,
            committed: LogEnd { epoch: Field::decode(layout, input)?, offset: Field::decode(layout, input)? },
        })
    }
}
