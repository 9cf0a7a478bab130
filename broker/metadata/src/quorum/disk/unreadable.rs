//! Reads one of the quorum's files although some of its pages are unreadable.
//!
//! Such pages become zeros. The checksums, and the marks of how much was synced, then tell whether they held anything:
//! most of a file is preallocated or outdated. If they did, the file is damaged, and is repaired from the leader.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use crate::quorum::format::pair::HEADER_BYTES;

const PAGE_BYTES: usize = 4096;

/// Fails if the file's header is unreadable. Zeros in its place would make a failed disk look like a new one.
pub(super) fn read_around_bad_pages(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut content = vec![0; usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?];
    if file.read_exact_at(&mut content, 0).is_ok() {
        return Ok(content);
    }
    let mut first_error = None;
    for (position, page) in (0..).step_by(PAGE_BYTES).zip(content.chunks_mut(PAGE_BYTES)) {
        if let Err(error) = file.read_exact_at(page, position) {
            if position < HEADER_BYTES {
                return Err(error);
            }
            page.fill(0);
            first_error.get_or_insert((position, error));
        }
    }
    if let Some((position, error)) = first_error {
        tracing::warn!(path = %path.display(), position, %error, "a part of a quorum file is unreadable");
    }
    Ok(content)
}
