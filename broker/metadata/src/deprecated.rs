//! Deprecated aliases for public items that were renamed after a release. Each submodule here is re-exported by the
//! crate's module of the same name.
//!
//! Renamed enums are re-exported under their old names, because a type alias would break `use Verdict::*`. The
//! drawback is that rustc gives no deprecation warning for a re-export.

use std::io;
use std::path::PathBuf;

use crate::quorum::Folder;

impl Folder {
    /// The former name of [`restore`](Self::restore).
    ///
    /// # Errors
    /// As `restore`.
    #[deprecated(note = "renamed to `restore`")]
    pub fn mend(&self) -> io::Result<Vec<PathBuf>> {
        self.restore()
    }
}

pub(crate) mod controller {
    /// The former name of [`ApiError`](crate::controller::ApiError).
    #[deprecated(note = "renamed to `ApiError`")]
    pub type Refusal = crate::controller::ApiError;
}

pub(crate) mod quorum {
    use std::collections::BTreeMap;
    use std::io;
    use std::path::Path;

    use wire::ids::BrokerId;

    use crate::quorum::{Voter, recorded_initial_voters};

    #[deprecated(note = "renamed to `ApplyResult`")]
    pub use crate::quorum::ApplyResult as Verdict;

    /// The former name of [`recorded_initial_voters`].
    #[deprecated(note = "renamed to `recorded_initial_voters`")]
    pub fn recorded_founders(log_dir: &Path) -> io::Result<Option<BTreeMap<BrokerId, Voter>>> {
        recorded_initial_voters(log_dir)
    }
}
