//! I/O errors that say what was being done, and to which file.

use std::io;
use std::path::{Path, PathBuf};

/// The `FileError::operation` of an fsync. Callers check for it because a failed fsync leaves the content on disk
/// unknown, so it must never be retried or ignored.
pub(crate) const SYNC: &str = "sync";

/// The file that identifies a log directory.
pub(crate) const META_PROPERTIES: &str = "meta.properties";
/// The file that holds a log directory's reserved space.
pub(crate) const BALLAST: &str = ".plimsoll_ballast";

/// An I/O error, with all that is needed to tell a full filesystem from a broken one.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {source}", path.display())]
pub struct FileError {
    /// The operation, as a verb: `write`, `sync`.
    pub operation: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The space that the operation would have taken, or `u64::MAX` if it is known to have failed for lack of space.
    pub needed_bytes: u64,
    /// The underlying OS error.
    #[source]
    pub source: io::Error,
}

impl FileError {
    /// Returns a `map_err` closure for an `operation` on `path` that needs no significant disk space.
    pub fn of(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        Self::needing(operation, path, 0)
    }

    /// Returns a `map_err` closure for an `operation` on `path` that needs `needed_bytes` of disk space.
    pub fn needing(
        operation: &'static str,
        path: &Path,
        needed_bytes: u64,
    ) -> impl FnOnce(io::Error) -> Self {
        move |source| Self { operation, path: path.to_owned(), needed_bytes, source }
    }

    /// The error of an `operation` that was not tried, because there is no space for it.
    pub(crate) fn no_space(operation: &'static str, path: &Path) -> Self {
        Self::needing(operation, path, u64::MAX)(rustix::io::Errno::NOSPC.into())
    }

    /// Whether the operation is known to have failed for lack of space, however much is free by now.
    pub(crate) const fn has_lacked_space(&self) -> bool {
        self.needed_bytes == u64::MAX
    }
}
