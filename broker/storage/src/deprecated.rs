//! Deprecated aliases of methods that were renamed after a release.

use wire::ids::Offset;

use crate::log::Log;
use crate::{FileError, PartitionError, PartitionLog};

impl Log {
    /// The former name of [`poison`](Self::poison).
    #[deprecated(note = "renamed to `poison`")]
    pub fn distrust(&mut self) {
        self.poison()
    }

    /// The former name of [`truncate_fully_and_start_at`](Self::truncate_fully_and_start_at).
    #[deprecated(note = "renamed to `truncate_fully_and_start_at`")]
    pub fn restart_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), FileError> {
        self.truncate_fully_and_start_at(offset, now_ms)
    }
}

impl PartitionLog {
    /// Does nothing.
    #[deprecated(note = "it has no effect")]
    pub const fn prefetch(&self) {}

    /// The former name of [`truncate_fully_and_start_at`](Self::truncate_fully_and_start_at).
    #[deprecated(note = "renamed to `truncate_fully_and_start_at`")]
    pub async fn restart_at(&self, offset: Offset) -> Result<(), PartitionError> {
        self.truncate_fully_and_start_at(offset).await
    }
}
