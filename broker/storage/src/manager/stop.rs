//! Shutdown. A clean one lets the next start-up skip recovery.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use wire::ids::BrokerEpoch;

use super::logs::Logs;
use super::{LogManager, checkpoints, parallel};
use crate::PartitionLog;
use crate::directory::{Access, LogDirectory, clean_stop};
use crate::log::Closed;

/// The timeout for closing a log directory. After a timeout, its logs are recovered at the next start.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

impl LogManager {
    /// Stops background work and closes every log. Each directory whose logs all closed gets a clean shutdown
    /// marker with the broker `epoch`.
    pub async fn stop(&self, epoch: Option<BrokerEpoch>) {
        self.moves.stop(CLOSE_TIMEOUT).await;

        let mut closing = Vec::new();
        for (directory, maintenance) in self.directories.iter().zip(&self.maintenance_workers) {
            maintenance.stop();
            let directory = Arc::clone(directory);
            let maintenance = Arc::clone(maintenance);
            let logs = Arc::clone(&self.logs);
            let close = move || {
                maintenance.join();
                close(&directory, &logs, epoch);
                directory.unlock();
            };
            match parallel::start("close", close) {
                Ok(closed) => closing.push(closed),
                Err(error) => {
                    tracing::warn!(%error, "a log directory is not closed, and is recovered at the next start")
                }
            }
        }

        let closed = async {
            for closed in closing {
                let _ = closed.await;
            }
        };
        if tokio::time::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::warn!("timed out closing a log directory; it is recovered at the next start");
        }
    }
}

/// Closes the logs in parallel. Returns the least that was done for any, or `None` if one could not be closed.
fn close_all(logs: &[PartitionLog]) -> Option<Closed> {
    let least = Mutex::new(Some(Closed::Complete));
    parallel::for_each(logs, parallel::SYNCING_THREADS, |partition| {
        let place = partition.place();
        let closed =
            place.close().map(|mut log| place.directory.attempt(Access::Administer, || log.finish()));
        let mut least = least.lock();
        *least = closed.and_then(Result::ok).min(*least);
    });
    least.into_inner()
}

/// Closes a directory's logs. The clean shutdown marker is written only if all of them closed, and no
/// unopened log still needs recovery.
fn close(directory: &Arc<LogDirectory>, all: &Logs, epoch: Option<BrokerEpoch>) {
    for io_pool in [&directory.writes, &directory.reads] {
        io_pool.close();
        io_pool.join();
    }
    let logs = [&all.current, &all.future].map(|logs| logs.within(directory)).concat();
    let closed = close_all(&logs);
    let written = checkpoints::write(directory, all);
    let Some(closed) = closed.filter(|_| all.unopened_in(directory).is_empty()) else {
        tracing::warn!(path = %directory.path.display(), "not all logs could be closed: they are recovered at the next start");
        return;
    };
    let mark = || clean_stop::mark(&directory.path, closed, epoch);
    let marked = written.and_then(|()| directory.attempt(Access::Administer, mark));
    if let Err(error) = marked {
        tracing::warn!(%error, "cannot write the clean shutdown marker; the directory is recovered at the next start");
    }
}
