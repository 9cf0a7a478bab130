//! Makes a log's topic id durable.
//!
//! As in Kafka, this precedes the first append: records that survive a power loss without the id could be those of a
//! deleted topic with the same name, and are then kept as a stray.

use crate::FileError;
use crate::file::SYNC;
use crate::log::{Log, io, partition_metadata};

impl Log {
    /// Syncs the topic id before the log grows. A lack of space or descriptors only postpones that, because a failed
    /// sync would take the directory offline.
    pub(super) fn try_sync_topic_id(&mut self) -> Result<(), FileError> {
        match self.sync_topic_id() {
            Err(error) if io::is_full(&error) || io::lacks_descriptors(&error) => Ok(()),
            Err(error) if error.operation == SYNC => {
                self.poison_after(&error);
                Err(error)
            }
            result => result,
        }
    }

    pub(super) fn sync_topic_id(&mut self) -> Result<(), FileError> {
        if !self.is_id_synced {
            partition_metadata::sync(&self.dir, self.topic_id)?;
            self.is_id_synced = true;
        }
        Ok(())
    }
}
