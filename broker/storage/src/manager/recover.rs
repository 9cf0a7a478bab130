//! Recovers a directory's logs after its disk was full.

use crate::clock::now_ms;
use crate::log::io::is_not_found;
use crate::{FileError, PartitionLog};

/// Reopens the logs whose failed write could not be rolled back, and syncs all others, so that acknowledged
/// records are durable before appends resume.
pub(super) fn recover(logs: Vec<PartitionLog>) -> Result<(), FileError> {
    for log in logs {
        let place = log.place();
        let mut log = place.log();
        let Some(log) = log.as_mut() else { continue };
        let recovered = if log.is_writable() {
            log.flush().map(drop)
        } else {
            log.reopen(now_ms()).map_err(FileError::from)
        };
        // Skip a log whose files were deleted. It rejects appends until it is restored, and the restore runs
        // recovery.
        recovered.or_else(|error| if is_not_found(&error) { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}
