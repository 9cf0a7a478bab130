//! Implements `--force-new-quorum`, which lets an operator bootstrap a new quorum once, even though partition data
//! already exists.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use wire::ids::ProducerId;

use super::disk::create_backup_directory;
use super::format::pair::Kind;
use super::{Checkpoint, Folder, initial_voters};

/// The marker file that permits bootstrapping a new quorum. It is removed once that quorum has committed records.
const FILE: &str = "force-new-quorum";

/// Writes the marker file that allows a new quorum to be bootstrapped once in `folder`. Any old quorum files are
/// moved into a subdirectory, whose path is returned.
///
/// # Errors
/// When the directory cannot be written.
pub fn force_new_quorum(folder: &Folder) -> io::Result<Option<PathBuf>> {
    let directory = &std::path::absolute(folder.directory())?;
    folder.create()?;
    let names = Kind::all_files().chain([initial_voters::FILE.to_owned()]);
    let paths =
        names.map(|name| directory.join(name)).chain([Checkpoint::beside(directory).path().to_owned()]);
    let old: Vec<PathBuf> = paths.filter(|path| path.exists()).collect();
    let backup = (!old.is_empty()).then(|| create_backup_directory(directory, "replaced")).transpose()?;
    if let Some(backup) = &backup {
        for path in old {
            fs::rename(&path, backup.join(path.file_name().unwrap_or_default()))?;
        }
        backup.ancestors().take(3).try_for_each(|changed| File::open(changed)?.sync_all())?;
    }
    File::create(directory.join(FILE))?.sync_all()?;
    File::open(directory)?.sync_all()?;
    Ok(backup)
}

/// Returns the first producer id for the new quorum if `directory` has the `force-new-quorum` marker file, and `None`
/// otherwise.
///
/// The id is the current time in microseconds, so that it does not collide with ids that the lost quorum issued. That
/// quorum started at 0 or at an earlier timestamp, and would have had to issue a million ids per second to reach this
/// one.
#[must_use]
pub fn forced_quorum(directory: &Path) -> Option<ProducerId> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    directory.join(FILE).exists().then(|| ProducerId(i64::try_from(now.as_micros()).unwrap_or(i64::MAX / 2)))
}

/// Removes the `force-new-quorum` marker file, so that a later loss of the metadata is an error again.
///
/// # Errors
/// When the directory cannot be written.
pub fn finish_forced_quorum(directory: &Path) -> io::Result<()> {
    match fs::remove_file(directory.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::open(directory)?.sync_all(),
    }
}
