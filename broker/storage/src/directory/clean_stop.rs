//! The marker files which record that all logs in the directory were closed.

use std::path::Path;

use wire::ids::BrokerEpoch;

use crate::FileError;
use crate::log::{Closed, io};

/// Apache Kafka's marker. It promises complete indexes and producer snapshots.
const COMPLETE: &str = ".kafka_cleanshutdown";
/// The marker of logs that were only synced, with the same content. Apache Kafka neither knows nor removes it, so it
/// may have run and crashed since. The logs are therefore recovered, and only the broker epoch is used: a broker that
/// has run since had a later one.
const SYNCED: &str = ".plimsoll_cleanshutdown";

/// Writes the clean shutdown marker. The broker sends `epoch` when it registers again, so that the controller
/// knows that its replicas have lost nothing (KIP-966).
pub(crate) fn mark(directory: &Path, closed: Closed, epoch: Option<BrokerEpoch>) -> Result<(), FileError> {
    let epoch = epoch.map_or(-1, |epoch| epoch.0);
    let name = match closed {
        Closed::Synced => SYNCED,
        Closed::Complete => COMPLETE,
    };
    io::replace(&directory.join(name), format!(r#"{{"version":0,"brokerEpoch":{epoch}}}"#).as_bytes())
}

/// Whether the logs in `directory` need no recovery.
pub(crate) fn is_marked(directory: &Path) -> bool {
    directory.join(COMPLETE).exists()
}

/// The content of the clean shutdown marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleanStop {
    /// The broker epoch at shutdown, or `None` if the marker has none, as when an older Kafka version wrote it.
    pub(crate) broker_epoch: Option<BrokerEpoch>,
    pub(crate) closed: Closed,
}

/// Reads and removes the marker, so that a later crash counts as an unclean shutdown.
pub(crate) fn take(directory: &Path) -> Result<Option<CleanStop>, FileError> {
    let paths = [COMPLETE, SYNCED].map(|name| directory.join(name));
    // With both, Apache Kafka has run since this broker stopped.
    let [complete, synced] = paths.each_ref().map(|path| io::read(path));
    let complete = complete?;
    let closed = if complete.is_some() { Closed::Complete } else { Closed::Synced };
    let Some(content) = complete.or(synced?) else { return Ok(None) };
    paths.iter().try_for_each(|path| io::remove(path))?;
    io::sync_dir(directory)?;
    let content = String::from_utf8_lossy(&content);
    let epoch =
        content.split_once(r#""brokerEpoch":"#).map(|(_, rest)| rest.trim_end_matches(['}', '\n', ' ']));
    let epoch = epoch.and_then(|epoch| epoch.trim().parse().ok()).filter(|epoch| *epoch >= 0);
    Ok(Some(CleanStop { broker_epoch: epoch.map(BrokerEpoch), closed }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_is_consumed_by_one_start() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(take(dir.path()).unwrap(), None);
        for (closed, epoch) in [(Closed::Complete, None), (Closed::Synced, Some(BrokerEpoch(42)))] {
            mark(dir.path(), closed, epoch).unwrap();
            assert_eq!(dir.path().join(".kafka_cleanshutdown").exists(), closed == Closed::Complete);
            assert_eq!(take(dir.path()).unwrap(), Some(CleanStop { broker_epoch: epoch, closed }));
            assert_eq!(take(dir.path()).unwrap(), None);
        }
    }
}
