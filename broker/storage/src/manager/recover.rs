//! Making sure of a directory's logs after its disk was full.

use crate::clock::now_ms;
use crate::log::io::is_not_found;
use crate::{FileError, PartitionLog};

/// Opens those logs again whose files could not be put in order when a write failed, and syncs all others:
/// what was acknowledged is on disk before new records come.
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
        // A log whose files were deleted takes no records until it is restored, which recovers it.
        recovered.or_else(|error| if is_not_found(&error) { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}
