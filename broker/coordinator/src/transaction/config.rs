//! Transaction settings, with Kafka's names and defaults.

use kafka_protocol::ResponseError;

use crate::journal::Millis;

/// The transaction coordinator's settings.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`
    pub timeout_max_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: Millis,
}

impl TransactionConfig {
    /// Validates the transactional id and timeout of an `InitProducerId` request. These checks need no coordinator
    /// state, so any broker can run them.
    ///
    /// # Errors
    /// If the transactional id is empty or the timeout is out of range.
    pub fn check_init(&self, transactional_id: &str, timeout_ms: i32) -> Result<(), ResponseError> {
        if transactional_id.is_empty() {
            Err(ResponseError::InvalidRequest)
        } else if !(1..=self.timeout_max_ms).contains(&timeout_ms) {
            Err(ResponseError::InvalidTransactionTimeout)
        } else {
            Ok(())
        }
    }
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self { timeout_max_ms: 900_000, id_expiration_ms: 7 * 24 * 60 * 60 * 1_000 }
    }
}
