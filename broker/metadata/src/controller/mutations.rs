//! Counts the partitions that a request creates or deletes against its sender's quota (KIP-599).

use kafka_protocol::ResponseError;

use super::draft::{ApiError, Draft};

/// The unused part of a client's `controller_mutation_rate` quota.
#[derive(Clone, Copy, Debug)]
pub struct MutationBudget {
    /// The remaining quota, in partitions. A single topic may overdraw it.
    pub partitions: f64,
    /// Whether to reject topics with `THROTTLING_QUOTA_EXCEEDED` while the quota is exceeded. It is `false` for older
    /// request versions, whose clients do not know that error and are only throttled.
    pub is_strict: bool,
}

impl Draft<'_> {
    /// Runs `action` under a mutation quota. Returns its result and the number of partitions created or deleted.
    pub fn with_budget<T>(
        &mut self,
        budget: MutationBudget,
        action: impl FnOnce(&mut Self) -> T,
    ) -> (T, f64) {
        self.mutations = Some(budget);
        let result = action(self);
        (result, self.mutations.take().map_or(0.0, |left| budget.partitions - left.partitions))
    }

    pub(super) fn charge_mutations(&mut self, partitions: usize) -> Result<(), ApiError> {
        let Some(budget) = &mut self.mutations else { return Ok(()) };
        if budget.is_strict && budget.partitions < 0.0 {
            let message = "the client's controller_mutation_rate is exceeded";
            return Err(ApiError::new(ResponseError::ThrottlingQuotaExceeded, message));
        }
        budget.partitions -= f64::from(u32::try_from(partitions).unwrap_or(u32::MAX));
        Ok(())
    }
}
