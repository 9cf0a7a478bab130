//! Tracks whether a log may be missing acknowledged records, for example because its files were deleted externally.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use wire::ids::DirectoryId;

use super::{Partition, PartitionError, PartitionLog};
use crate::DirectoryUnavailable;
use crate::directory::{Access, State};

/// The condition of a log's files.
///
/// | condition  | what happened                              | its replica                                                 |
/// |------------|--------------------------------------------|-------------------------------------------------------------|
/// | `Whole`    | nothing                                    | leads and follows                                           |
/// | `Detached` | files were deleted or replaced             | leaves the ISR; nothing is written until they are restored  |
/// | `Behind`   | it was truncated at its first damage       | follows, and may not lead before it has caught up           |
#[derive(Clone, Debug, Default)]
pub(crate) enum Condition {
    #[default]
    Whole,
    /// Some of the log's files were deleted or replaced externally. The string describes which ones.
    Detached(Arc<str>),
    Behind,
}

/// A log's `Condition`, guarded by a mutex.
#[derive(Debug, Default)]
pub(super) struct Kept(Mutex<Condition>);

impl Kept {
    fn lock(&self) -> MutexGuard<'_, Condition> {
        self.0.lock()
    }
}

impl Partition {
    /// Checks that the log and its directory allow `access`.
    pub(crate) fn admit(&self, access: Access) -> Result<(), DirectoryUnavailable> {
        self.directory.admit(access)?;
        match &*self.condition.lock() {
            Condition::Detached(reason) => Err(DirectoryUnavailable {
                path: self.directory.path.clone(),
                state: State::Detached,
                reason: Arc::clone(reason),
            }),
            _ => Ok(()),
        }
    }

    pub(crate) fn condition(&self) -> Condition {
        self.condition.lock().clone()
    }

    pub(crate) fn set_condition(&self, condition: Condition) {
        *self.condition.lock() = condition;
    }
}

impl PartitionLog {
    /// Returns the reason why the log cannot accept appends, or `None` if it can.
    #[must_use]
    pub fn unavailable(&self) -> Option<DirectoryUnavailable> {
        let place = self.at();
        place.directory.check_responsive().and_then(|()| place.admit(Access::Append)).err()
    }

    /// Which of the log's files was deleted or replaced, if any.
    #[must_use]
    pub fn detached_reason(&self) -> Option<Arc<str>> {
        match &*self.at().condition.lock() {
            Condition::Detached(reason) => Some(Arc::clone(reason)),
            _ => None,
        }
    }

    /// The directory id to report to the controller. A log with missing files is reported as lost, so that it
    /// cannot lead.
    #[must_use]
    pub fn dependable_directory(&self) -> DirectoryId {
        let place = self.at();
        match &*place.condition.lock() {
            Condition::Whole => place.directory.id.unwrap_or(DirectoryId::LOST),
            _ => DirectoryId::LOST,
        }
    }

    /// Whether the log has [damage](Self::damage).
    #[must_use]
    pub fn has_holes(&self) -> bool {
        !self.damage().is_empty()
    }

    /// Truncates the log at its first damaged range, which also discards any intact records after it. The broker
    /// itself never calls this, and [repairs](Self::begin_repair) the range instead.
    ///
    /// # Errors
    /// When the log cannot be truncated.
    pub async fn drop_from_hole(&self) -> Result<(), PartitionError> {
        let Some(first) = self.damage().into_iter().next() else { return Ok(()) };
        self.truncate_to(first.offsets.start).await?;
        self.at().set_condition(Condition::Behind);
        Ok(())
    }

    /// Permanently drops all damaged records, without trying to fetch them from other replicas.
    ///
    /// # Errors
    /// When a segment cannot be rewritten.
    pub async fn accept_holes(&self) -> Result<(), PartitionError> {
        for damage in self.damage() {
            while let Some(mut repair) = self.begin_repair(damage.offsets.clone()).await? {
                repair.drop_until(repair.wanted().end).await?;
                repair.install().await?;
            }
        }
        Ok(())
    }

    /// Syncs the log and lets it lead again, once it has refetched all committed records after
    /// [`drop_from_hole`](Self::drop_from_hole).
    ///
    /// # Errors
    /// When the log cannot be synced.
    pub async fn caught_up(&self) -> Result<(), PartitionError> {
        if matches!(self.at().condition(), Condition::Behind) {
            self.flush().await?;
            self.at().set_condition(Condition::Whole);
            self.place().directory.announce();
        }
        Ok(())
    }
}
