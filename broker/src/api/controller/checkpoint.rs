//! Records the last applied Raft index in a checkpoint file that is kept apart from the quorum's log and snapshots.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use metadata::quorum::{Checkpoint, Member, finish_forced_quorum};
use tokio::task::spawn_blocking;

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Updates the checkpoint file with the index of the last applied Raft entry. Runs until dropped.
pub(super) async fn maintain(member: Arc<Member>, directory: PathBuf) {
    let mut applied = member.applied_index();
    loop {
        let index = *applied.borrow_and_update();
        let directory = directory.clone();
        if let Some(index) = index
            && let Ok(Err(error)) = spawn_blocking(move || Checkpoint::write_beside(&directory, index)).await
        {
            tracing::debug!(%error, "cannot write the quorum's checkpoint");
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Removes the marker file left by `--force-new-quorum` once the new quorum has committed its first records.
pub(super) async fn finish_forced(member: Arc<Member>, directory: PathBuf) {
    let mut committed = member.log().committed();
    // The marker must stay until the new quorum has committed its starting producer id, or a restart could reuse the
    // old quorum's producer ids. That id is committed in the same batch as `metadata.version`, so wait for the
    // latter.
    if committed.wait_for(|log| log.image.feature(metadata::METADATA_VERSION) > 0).await.is_err() {
        return;
    }
    loop {
        let directory = directory.clone();
        let Ok(Err(error)) = spawn_blocking(move || finish_forced_quorum(&directory)).await else { return };
        tracing::warn!(%error, "cannot remove the file force-new-quorum; retrying");
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}
