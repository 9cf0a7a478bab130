//! Simulates a broker that fails to free its ballast, the file that reserves space for when the disk is full.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(5);

/// Makes it look as if the broker never released its ballast, the file of size `bytes` that reserves space in each of
/// `directories`. A thread copies the ballast into a subdirectory in advance, and moves the copy up into the log
/// directory as soon as the broker releases the original.
pub(crate) fn keep(directories: Vec<PathBuf>, bytes: u64) {
    for directory in directories {
        std::thread::spawn(move || {
            let hidden = directory.join("kept-ballast");
            let ballast = loop {
                let found = find(&directory, bytes).filter(|ballast| {
                    fs::create_dir_all(&hidden).and_then(|()| fs::copy(ballast, hidden.join("copy"))).is_ok()
                });
                match found {
                    Some(ballast) => break ballast,
                    None => std::thread::sleep(INTERVAL),
                }
            };
            while fs::metadata(&ballast).is_ok_and(|file| file.len() == bytes) {
                std::thread::sleep(INTERVAL);
            }
            // Move the prepared file into place with a rename, which works even on a full disk.
            let _ = fs::rename(hidden.join("copy"), directory.join("kept.bin"));
        });
    }
}

fn find(directory: &Path, bytes: u64) -> Option<PathBuf> {
    let files = fs::read_dir(directory).ok()?.flatten();
    let mut same =
        files.filter(|file| file.metadata().is_ok_and(|file| file.is_file() && file.len() == bytes));
    same.next().map(|file| file.path())
}
