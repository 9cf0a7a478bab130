//! Delays a shutdown that would take partitions below `min.insync.replicas`.

use std::time::{Duration, Instant};

use super::Node;

/// The interval between checks whether the node can stop.
const INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of partitions named in one log message.
const NAMED: usize = 5;

impl Node {
    /// Waits until this broker can stop without taking a partition below `min.insync.replicas`, for at most
    /// `controlled.shutdown.wait.ms`. It waits only for partitions that have another replica that can still catch up.
    pub async fn until_safe_to_stop(&self) {
        let Some(broker) = &self.broker else { return };
        let since = Instant::now();
        let mut logged_count = None;
        loop {
            let dependents = broker.replicas.dependents();
            let count = dependents.len();
            let max_wait = broker.stop_wait.saturating_sub(since.elapsed());
            if count == 0 {
                return;
            }
            let names: Vec<_> = dependents.iter().take(NAMED).map(ToString::to_string).collect();
            let partitions = names.join(", ");
            if max_wait.is_zero() {
                tracing::warn!(
                    count,
                    partitions,
                    "stopping, although it takes partitions below min.insync.replicas"
                );
                return;
            }
            if logged_count != Some(count) {
                tracing::warn!(
                    count,
                    partitions,
                    ?max_wait,
                    "delaying shutdown: it would take partitions below min.insync.replicas. Send the \
                     signal again to stop anyway"
                );
                logged_count = Some(count);
            }
            tokio::time::sleep(INTERVAL.min(max_wait)).await;
        }
    }
}
