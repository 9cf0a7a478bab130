//! The consistency violations that can be detected in a history of produced and consumed records.

use std::time::Duration;

use crate::clients::workload::RecordId;

const PLACES_NAMED: usize = 4;

/// A violation of Kafka's guarantees, as observed by clients.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Anomaly {
    /// An acknowledged record is missing.
    #[error("{record} was acknowledged in partition {partition} at {} ({:.3} s) and is lost", offset.map_or("an unknown offset".into(), |offset| format!("offset {offset}")), acknowledged_at.as_secs_f64())]
    Lost {
        /// The record.
        record: RecordId,
        /// Its partition.
        partition: i32,
        /// The offset that was acknowledged.
        offset: Option<i64>,
        /// When it was acknowledged.
        acknowledged_at: Duration,
    },
    /// A record is at a different partition or offset than was acknowledged.
    #[error("{record} was acknowledged at {}:{} but is at {}:{}", acknowledged.0, acknowledged.1, found.0, found.1)]
    Misplaced {
        /// The record.
        record: RecordId,
        /// Partition and offset that were acknowledged.
        acknowledged: (i32, i64),
        /// Partition and offset where it was read.
        found: (i32, i64),
    },
    /// A value with a wrong checksum.
    #[error("the record at {partition}:{offset} is damaged ({:.3} s)", read_at.as_secs_f64())]
    Damaged {
        /// Its partition.
        partition: i32,
        /// Its offset.
        offset: i64,
        /// When it was read.
        read_at: Duration,
    },
    /// A record that no producer sent.
    #[error("{record} at {partition}:{offset} was never sent")]
    NeverSent {
        /// The record.
        record: RecordId,
        /// Its partition.
        partition: i32,
        /// Its offset.
        offset: i64,
    },
    /// A `read_committed` consumer received a record of an aborted transaction.
    #[error("{record} at {partition}:{offset} is of an aborted transaction and was read ({:.3} s)", read_at.as_secs_f64())]
    Aborted {
        /// The record.
        record: RecordId,
        /// Its partition.
        partition: i32,
        /// Its offset.
        offset: i64,
        /// When it was read.
        read_at: Duration,
    },
    /// Two reads of the same offset returned different records.
    #[error("{partition}:{offset} was {} for one reader and {} for another", records[0], records[1])]
    Disagreement {
        /// The partition.
        partition: i32,
        /// The offset.
        offset: i64,
        /// The records read there.
        records: [RecordId; 2],
    },
    /// An idempotent producer's record appears more than once.
    #[error("{record} is there {} times: {:?}", places.len(), places.get(..PLACES_NAMED).unwrap_or(places))]
    Duplicated {
        /// The record.
        record: RecordId,
        /// The partition and offset of each copy.
        places: Vec<(i32, i64)>,
    },
    /// An idempotent producer's records are out of order.
    #[error("p{producer}#{} at {partition}:{} comes after p{producer}#{} at {partition}:{}", sequences[1], offsets[1], sequences[0], offsets[0])]
    Reordered {
        /// The partition.
        partition: i32,
        /// The producer.
        producer: u32,
        /// The sequence numbers of the two records, in offset order.
        sequences: [u64; 2],
        /// The offsets of the two records.
        offsets: [i64; 2],
    },
    /// A consumer's offset went backwards or repeated within one assignment.
    #[error("reader {reader} was given {partition}:{} after {partition}:{} ({:.3} s)", offsets[1], offsets[0], read_at.as_secs_f64())]
    WentBack {
        /// The reader.
        reader: u32,
        /// The partition.
        partition: i32,
        /// The previous offset, and the one read next.
        offsets: [i64; 2],
        /// When the second offset was read.
        read_at: Duration,
    },
    /// A record was read while its transaction was still open.
    #[error("{record} at {partition}:{offset} was read at {:.3} s, in a transaction that took records until {:.3} s", read_at.as_secs_f64(), open_until.as_secs_f64())]
    Intermediate {
        /// The record.
        record: RecordId,
        /// Its partition.
        partition: i32,
        /// Its offset.
        offset: i64,
        /// When it was read.
        read_at: Duration,
        /// When the last record of its transaction was sent.
        open_until: Duration,
    },
    /// Only part of a transaction is visible.
    #[error("of transaction {transaction} of p{producer}, {there} is there and {missing} is not")]
    Torn {
        /// The producer.
        producer: u32,
        /// The transaction's number within its producer.
        transaction: u32,
        /// A record that was read.
        there: RecordId,
        /// An acknowledged record that was not read.
        missing: RecordId,
    },
    /// A consumer skipped a record that other consumers read.
    #[error("reader {reader} was not given {record} at {partition}:{offset}, but what follows it ({:.3} s)", read_at.as_secs_f64())]
    Skipped {
        /// The reader.
        reader: u32,
        /// The record.
        record: RecordId,
        /// Its partition.
        partition: i32,
        /// Its offset.
        offset: i64,
        /// When the consumer read past the record.
        read_at: Duration,
    },
}

impl Anomaly {
    /// When the anomaly was observed, or when a lost record was acknowledged.
    #[must_use]
    pub const fn at(&self) -> Option<Duration> {
        match self {
            Self::Lost { acknowledged_at: at, .. }
            | Self::Damaged { read_at: at, .. }
            | Self::Aborted { read_at: at, .. }
            | Self::WentBack { read_at: at, .. } => Some(*at),
            _ => None,
        }
    }
}
