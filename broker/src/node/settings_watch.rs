//! Applies dynamic configs to the running broker.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use metadata::{Holds, Movement};

use crate::api::broker::Broker;
use crate::config::is_cordoned;
use crate::lifecycle::Metadata;

/// The interval at which settings are reapplied even if the metadata has not changed. A pause in `movements.held` can
/// have an end time, and reaching it causes no metadata change.
const INTERVAL: Duration = Duration::from_secs(1);

/// Applies the dynamic configs now, and whenever they change.
pub(super) async fn follow(broker: Arc<Broker>) {
    let mut metadata = broker.metadata.clone();
    // Apply nothing until the metadata has caught up. A stale image could lack the dynamic `cordoned.log.dirs`, and
    // the broker would then treat cordoned directories as open to new replicas.
    if metadata.wait_for(Metadata::is_caught_up).await.is_err() {
        return;
    }
    let mut last_order = Ok(());
    loop {
        let image = broker.image();
        broker.logs.hold_return(Holds::of(&image).has(Movement::Return, SystemTime::now()));
        let levels = broker.levels(&image);
        match levels.effective() {
            Ok(config) => {
                broker.logs.set_io_threads(super::settings::io_threads(&config, &levels));
                broker.replicas.set_fetcher_count(super::settings::replica_fetchers(&config));
                broker.logs.cordon(|path| is_cordoned(&config, path));
                broker.logs.set_compaction_backoff(super::settings::duration(config.log_cleaner_backoff_ms));
                broker.logs.set_compaction_memory(super::settings::compaction_memory_bytes(&levels));
                let rate = u64::try_from(config.log_scrub_bytes_per_second).unwrap_or_default();
                broker.logs.configure_scrubber(rate, super::settings::duration(config.log_scrub_interval_ms));
                // Check the order of the disk watermarks again: broker and cluster configs that were each valid
                // can conflict when combined.
                let order = config.pressure.check();
                if let Err(error) = &order
                    && last_order != order
                {
                    tracing::warn!(%error, "the watermarks are out of order; a later one implies the earlier ones");
                }
                last_order = order;
                broker.pressure.configure(config.pressure);
                broker.tiering.iter().for_each(|tiering| tiering.configure(&config.tiering));
            }
            Err(error) => tracing::warn!(%error, "invalid dynamic config"),
        }
        tokio::select! {
            changed = metadata.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}
