//! Transaction settings, with Kafka's names and defaults.

use crate::journal::Millis;

/// The settings that transactions follow.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`
    pub timeout_max_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: Millis,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self { timeout_max_ms: 900_000, id_expiration_ms: 7 * 24 * 60 * 60 * 1_000 }
    }
}
