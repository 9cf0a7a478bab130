//! Deprecated aliases for public items that were renamed after a release. Each submodule is re-exported by the
//! crate's module of the same name.
//!
//! Renamed enums and traits are re-exported under their old names instead of aliased, even though rustc gives no
//! deprecation warning for a re-export. A type alias would break imports such as `use Verdict::*`, and cannot refer
//! to a trait.

use crate::group::{Groups, PersisterRequest};

impl Groups {
    /// The former name of [`take_persister_requests`](Self::take_persister_requests).
    #[deprecated(note = "renamed to `take_persister_requests`")]
    pub fn take_errands(&mut self) -> Vec<PersisterRequest> {
        self.take_persister_requests()
    }
}

pub(crate) mod group {
    /// The former name of [`PersisterRequest`](crate::group::PersisterRequest).
    #[deprecated(note = "renamed to `PersisterRequest`")]
    pub type Errand = crate::group::PersisterRequest;

    /// The former name of [`PostCommit`](crate::group::PostCommit).
    #[deprecated(note = "renamed to `PostCommit`")]
    pub type Then = crate::group::PostCommit;

    #[deprecated(note = "renamed to `PersisterOperation`")]
    pub use crate::group::PersisterOperation as ErrandKind;
}

pub(crate) mod journal {
    #[deprecated(note = "renamed to `CoordinatorShard`")]
    pub use crate::journal::CoordinatorShard as Machine;
}

pub(crate) mod share {
    #[deprecated(note = "renamed to `AcknowledgeType`")]
    pub use crate::share::AcknowledgeType as Verdict;
}

pub(crate) mod transaction {
    /// The former name of [`PostCommit`](crate::transaction::PostCommit).
    #[deprecated(note = "renamed to `PostCommit`")]
    pub type Then = crate::transaction::PostCommit;
}
