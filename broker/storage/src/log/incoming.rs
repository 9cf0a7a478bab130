//! The batches that a leader is to append.

use bytes::Bytes;

/// Batches of a client or a coordinator, and the memory that they keep: all of the request that they came in.
#[derive(Clone, Debug)]
pub struct Incoming {
    pub(super) batches: Bytes,
    pub(super) held_bytes: usize,
}

impl Incoming {
    /// Batches that are a part of a request of `request_bytes`.
    #[must_use]
    pub const fn in_request(batches: Bytes, request_bytes: usize) -> Self {
        Self { batches, held_bytes: request_bytes }
    }
}

/// Batches that have their memory for themselves.
impl From<Bytes> for Incoming {
    fn from(batches: Bytes) -> Self {
        let held_bytes = batches.len();
        Self { batches, held_bytes }
    }
}
