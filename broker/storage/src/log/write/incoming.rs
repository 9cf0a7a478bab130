//! The batches that a leader is to append.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use wire::batch::BatchHeader;

use super::validate::RejectedRecord;

/// The batches that a client or coordinator wants to append, with the details of their request that the log needs.
#[derive(Clone, Debug)]
pub struct Incoming {
    pub(in crate::log) batches: Bytes,
    /// The size of the request buffer that the batches keep allocated.
    pub(in crate::log) held_bytes: usize,
    pub(in crate::log) request_batches: usize,
    pub(in crate::log) first_sequence_max: Option<i32>,
    pub(in crate::log) rejected: Option<RejectedRecords>,
    pub(in crate::log) frees_space: bool,
}

/// Receives the records that caused a batch to be refused (KIP-467).
pub type RejectedRecords = Arc<OnceLock<Vec<RejectedRecord>>>;

impl Incoming {
    /// Batches that are a part of a request of `request_bytes`.
    #[must_use]
    pub const fn in_request(batches: Bytes, request_bytes: usize) -> Self {
        Self {
            batches,
            held_bytes: request_bytes,
            request_batches: 1,
            first_sequence_max: None,
            rejected: None,
            frees_space: false,
        }
    }

    /// Sets the number of batches in the whole request. The request's limit on decompressed bytes is divided among
    /// them.
    #[must_use]
    pub const fn one_of(mut self, request_batches: usize) -> Self {
        self.request_batches = request_batches;
        self
    }

    /// Sets the highest base sequence to accept from a producer that has no state in the log.
    #[must_use]
    pub const fn starting_by(mut self, sequence: i32) -> Self {
        self.first_sequence_max = Some(sequence);
        self
    }

    /// Marks a coordinator's batches as enabling space to be freed, as tombstones do. A full directory lets such
    /// batches use more of its reserved space.
    #[must_use]
    pub const fn freeing_space(mut self) -> Self {
        self.frees_space = true;
        self
    }

    /// Sets where to report invalid records. If validation rejects individual records, it lists them in `rejected`.
    #[must_use]
    pub fn reporting_to(mut self, rejected: &RejectedRecords) -> Self {
        self.rejected = Some(Arc::clone(rejected));
        self
    }
}

/// Wraps batches that have their own buffer, as opposed to being a slice of a larger request.
impl From<Bytes> for Incoming {
    fn from(batches: Bytes) -> Self {
        let held_bytes = batches.len();
        Self::in_request(batches, held_bytes)
    }
}

impl Incoming {
    /// The size of the batches.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.batches.len()
    }

    /// Whether the batches are a transaction marker, or are [marked](Self::freeing_space) as freeing space.
    pub(crate) fn frees_space(&self) -> bool {
        self.frees_space
            || BatchHeader::parse(&self.batches).is_ok_and(|header| header.attributes.is_control())
    }
}
