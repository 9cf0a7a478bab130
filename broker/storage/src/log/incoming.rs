//! The batches that a leader is to append.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::validate::RejectedRecord;

/// Batches of a client or a coordinator, and what the log must know of the request that they came in.
#[derive(Clone, Debug)]
pub struct Incoming {
    pub(super) batches: Bytes,
    /// The memory that they keep: all of the request.
    pub(super) held_bytes: usize,
    pub(super) request_batches: usize,
    pub(super) first_sequence_max: Option<i32>,
    pub(super) rejected: Option<RejectedRecords>,
    pub(super) frees_space: bool,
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

    /// Sets the number of batches in the request, which share its limit on decompression.
    #[must_use]
    pub const fn one_of(mut self, request_batches: usize) -> Self {
        self.request_batches = request_batches;
        self
    }

    /// Refuses a base sequence above `sequence` from a producer that the log has no state of.
    #[must_use]
    pub const fn starting_by(mut self, sequence: i32) -> Self {
        self.first_sequence_max = Some(sequence);
        self
    }

    /// Marks a coordinator's batches as ones after which space can be freed. A saturated directory accepts them
    /// for longer than others.
    #[must_use]
    pub const fn freeing_space(mut self) -> Self {
        self.frees_space = true;
        self
    }

    /// Stores the records at fault in `rejected` if validation fails because of them.
    #[must_use]
    pub fn reporting_to(mut self, rejected: &RejectedRecords) -> Self {
        self.rejected = Some(Arc::clone(rejected));
        self
    }
}

/// Batches that have their memory for themselves.
impl From<Bytes> for Incoming {
    fn from(batches: Bytes) -> Self {
        let held_bytes = batches.len();
        Self::in_request(batches, held_bytes)
    }
}
