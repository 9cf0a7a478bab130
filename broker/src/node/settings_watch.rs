//! Settings that the log directories have to know of while the broker runs.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use metadata::{Holds, Movement};
use wire::ids::Offset;

use crate::broker::Broker;
use crate::config::BrokerConfig;

/// A hold can end by itself.
const INTERVAL: Duration = Duration::from_secs(1);
/// Stands for all directories in `cordoned.log.dirs`.
const ALL: &str = "*";

/// Tells the log directories what is set for them, now and whenever it changes.
pub(super) async fn follow(broker: Arc<Broker>) {
    let mut metadata = broker.metadata.clone();
    // Before the metadata is whole, nobody knows what is cordoned.
    if metadata.wait_for(|known| known.offset > Offset(0) && known.offset >= known.committed).await.is_err() {
        return;
    }
    loop {
        let image = broker.image();
        broker.logs.hold_return(Holds::of(&image).has(Movement::Return, SystemTime::now()));
        match broker.levels(&image).effective() {
            Ok(config) => {
                broker.logs.cordon(|path| is_cordoned(&config, path));
                let rate = u64::try_from(config.log_scrub_bytes_per_second).unwrap_or_default();
                broker.logs.configure_scrubber(rate, super::settings::duration(config.log_scrub_interval_ms));
            }
            Err(error) => tracing::warn!(%error, "invalid dynamic config"),
        }
        tokio::select! {
            changed = metadata.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}

fn is_cordoned(config: &BrokerConfig, path: &Path) -> bool {
    config.cordoned_log_dirs.iter().any(|cordoned| cordoned == ALL || Path::new(cordoned) == path)
}

/// The first entry of a `cordoned.log.dirs` value that is not one of this broker's directories.
pub(crate) fn not_a_directory<'a>(config: &BrokerConfig, cordoned: &'a str) -> Option<&'a str> {
    let directories = super::settings::log_dirs(config);
    let is_known =
        |path: &str| path == ALL || directories.iter().any(|directory| directory == Path::new(path));
    cordoned.split(',').map(str::trim).find(|path| !path.is_empty() && !is_known(path))
}
