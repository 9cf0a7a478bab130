//! Access to files behind the back of the code under test.

use std::fs::{File, Metadata};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// All files below `directory`, ordered by path.
pub(crate) fn files_below(directory: &Path) -> Vec<(PathBuf, Metadata)> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        if metadata.is_dir() {
            files.extend(files_below(&entry.path()));
        } else {
            files.push((entry.path(), metadata));
        }
    }
    files.sort_by(|(a, _), (b, _)| a.as_os_str().cmp(b.as_os_str()));
    files
}

/// Changes a part of a file in place, so that open descriptors see it.
pub(crate) fn overwrite(path: &Path, position: u64, content: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(content, position).unwrap();
}
