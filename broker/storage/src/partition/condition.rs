//! Whether a log has all the records that it ever acknowledged.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use wire::ids::{DirectoryId, Offset};

use super::{Partition, PartitionError, PartitionLog};
use crate::DirectoryUnavailable;
use crate::directory::{Access, State};

/// What has become of a log's files while the broker ran.
///
/// | condition  | what happened                              | its replica                                                 |
/// |------------|--------------------------------------------|-------------------------------------------------------------|
/// | `Whole`    | nothing                                    | leads and follows                                           |
/// | `Detached` | files were deleted or replaced             | leaves the ISR; nothing is written until they are restored  |
/// | `Holed`    | some of them could not be restored         | is out until it is known whether another one has the records |
/// | `Behind`   | another one has, and they are copied anew  | follows, and may not lead before it has them                |
#[derive(Clone, Debug, Default)]
pub(crate) enum Condition {
    #[default]
    Whole,
    /// Says which files.
    Detached(Arc<str>),
    /// Says from where on records are missing.
    Holed(Offset),
    Behind,
}

/// The condition behind its lock.
#[derive(Debug, Default)]
pub(super) struct Kept(Mutex<Condition>);

impl Kept {
    fn lock(&self) -> MutexGuard<'_, Condition> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Partition {
    /// Lets an operation begin, or tells why it cannot.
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
    /// Why the log takes no records, if it does not.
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

    /// The directory as the controller is to know it: a log that lacks records is in none, so that it cannot lead.
    #[must_use]
    pub fn dependable_directory(&self) -> DirectoryId {
        let place = self.at();
        match &*place.condition.lock() {
            Condition::Whole => place.directory.id.unwrap_or(DirectoryId::LOST),
            _ => DirectoryId::LOST,
        }
    }

    /// Whether records were lost with files that nobody had open, and nobody has said yet what to do about it.
    #[must_use]
    pub fn has_holes(&self) -> bool {
        matches!(self.at().condition(), Condition::Holed(_))
    }

    /// Another replica has what is missing: keeps what lies before it, and the rest is to be copied anew.
    ///
    /// # Errors
    /// When the log cannot be cut.
    pub async fn drop_from_hole(&self) -> Result<(), PartitionError> {
        let place = self.place();
        let Condition::Holed(from) = place.condition() else { return Ok(()) };
        self.truncate_to(from).await?;
        place.set_condition(Condition::Behind);
        Ok(())
    }

    /// Nobody else has what is missing: what is left is the log from now on.
    ///
    /// # Errors
    /// When that cannot be written down.
    pub async fn accept_holes(&self) -> Result<(), PartitionError> {
        self.write(Access::Administer, |log| log.lacks_nothing()).await?;
        self.at().set_condition(Condition::Whole);
        Ok(())
    }

    /// The log has all that is committed. One that had to copy it anew can lead again.
    ///
    /// # Errors
    /// When that cannot be written down.
    pub async fn caught_up(&self) -> Result<(), PartitionError> {
        if matches!(self.at().condition(), Condition::Behind) {
            self.accept_holes().await?;
            self.place().directory.announce();
        }
        Ok(())
    }
}
