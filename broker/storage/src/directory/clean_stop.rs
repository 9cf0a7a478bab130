//! The `.kafka_cleanshutdown` marker file, which records that all logs in the directory were closed and need no
//! recovery.

use std::path::{Path, PathBuf};

use wire::ids::BrokerEpoch;

use crate::FileError;
use crate::log::io;

fn path(directory: &Path) -> PathBuf {
    directory.join(".kafka_cleanshutdown")
}

/// Writes the clean shutdown marker. The broker sends `epoch` when it registers again, so that the controller
/// knows that its replicas have lost nothing (KIP-966).
pub(crate) fn mark(directory: &Path, epoch: Option<BrokerEpoch>) -> Result<(), FileError> {
    let epoch = epoch.map_or(-1, |epoch| epoch.0);
    io::replace(&path(directory), format!(r#"{{"version":0,"brokerEpoch":{epoch}}}"#).as_bytes())
}

/// Whether `directory` has the clean shutdown marker file.
pub(crate) fn is_marked(directory: &Path) -> bool {
    path(directory).exists()
}

/// The content of the clean shutdown marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleanStop {
    /// The broker epoch at shutdown, or `None` if the marker has none, as when an older Kafka version wrote it.
    pub(crate) broker_epoch: Option<BrokerEpoch>,
}

/// Reads and removes the marker, so that a later crash counts as an unclean shutdown.
pub(crate) fn take(directory: &Path) -> Result<Option<CleanStop>, FileError> {
    let path = path(directory);
    let Some(content) = io::read(&path)? else { return Ok(None) };
    io::remove(&path)?;
    io::sync_dir(directory)?;
    let content = String::from_utf8_lossy(&content);
    let epoch =
        content.split_once(r#""brokerEpoch":"#).map(|(_, rest)| rest.trim_end_matches(['}', '\n', ' ']));
    let epoch = epoch.and_then(|epoch| epoch.trim().parse().ok()).filter(|epoch| *epoch >= 0);
    Ok(Some(CleanStop { broker_epoch: epoch.map(BrokerEpoch) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_is_consumed_by_one_start() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(take(dir.path()).unwrap(), None);
        for epoch in [Some(BrokerEpoch(42)), None] {
            mark(dir.path(), epoch).unwrap();
            assert_eq!(take(dir.path()).unwrap(), Some(CleanStop { broker_epoch: epoch }));
            assert_eq!(take(dir.path()).unwrap(), None);
        }
    }
}
