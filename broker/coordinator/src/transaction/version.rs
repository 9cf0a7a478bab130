//! The cluster's `transaction.version`.

use std::fmt;
use std::sync::Arc;

/// The first `transaction.version` level at which every commit or abort bumps the producer epoch (KIP-890).
pub(super) const EPOCH_PER_TRANSACTION: i16 = 2;

/// Reads the finalized level of `transaction.version`, which can change at any time.
#[derive(Clone)]
pub struct TransactionVersion(Arc<dyn Fn() -> i16 + Send + Sync>);

impl TransactionVersion {
    /// Wraps `level`, which returns the current `transaction.version`. It is called on each coordinator-initiated
    /// abort.
    pub fn new(level: impl Fn() -> i16 + Send + Sync + 'static) -> Self {
        Self(Arc::new(level))
    }

    pub(super) fn bumps_epochs(&self) -> bool {
        self.0() >= EPOCH_PER_TRANSACTION
    }
}

impl Default for TransactionVersion {
    fn default() -> Self {
        Self::new(|| EPOCH_PER_TRANSACTION)
    }
}

impl fmt::Debug for TransactionVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionVersion").finish_non_exhaustive()
    }
}
