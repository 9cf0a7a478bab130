//! The source of an append.

/// The source of an append, which decides how much is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client's produce request.
    Client,
    /// Records or transaction markers written by a group or transaction coordinator.
    Coordinator,
    /// A transaction marker that bumps the producer epoch (KIP-890).
    NextEpoch,
    /// Replication from the partition's leader, which has already validated the batches.
    Replication,
}

impl Origin {
    /// The origin of a transaction marker. With KIP-890, a marker has the producer's next epoch.
    #[must_use]
    pub const fn of_marker(is_of_next_epoch: bool) -> Self {
        if is_of_next_epoch { Self::NextEpoch } else { Self::Coordinator }
    }
}
