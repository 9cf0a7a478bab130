//! Keeps an input that can be read only once, so that every run of the workload gets it.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

/// The name of the copy, in the sweep's directory and among the artifacts of a failure.
pub(super) const INPUT: &str = "input";
/// The limit of the copy, because a pipe may never end.
const COPY_BYTES_MAX: u64 = crate::GIB;

/// Copies `input` into `directory` if it is a pipe or a terminal, and returns the copy's path.
pub(super) fn copy_if_stream(input: &Path, directory: &Path) -> io::Result<Option<PathBuf>> {
    let file = File::open(input)?;
    if !file.metadata()?.file_type().is_fifo() && !file.is_terminal() {
        return Ok(None);
    }
    let copy = directory.join(INPUT);
    if io::copy(&mut file.take(COPY_BYTES_MAX + 1), &mut File::create_new(&copy)?)? > COPY_BYTES_MAX {
        return Err(io::Error::other("an input of more than 1 GiB must be a file"));
    }
    Ok(Some(copy))
}
