//! Replaces the files of a metadata log directory so that the process can be killed at any point.
//!
//! The new files are staged in a subdirectory of `__cluster_metadata-0`, and the suffix of its name records the
//! progress. They cannot be staged one level up, because Kafka refuses to start if a log directory has an unknown
//! subdirectory.
//!
//! | Suffix | Meaning |
//! |---|---|
//! | `.part` | Incomplete, and removed by the next attempt. The old files are in force |
//! | `.ready` | Complete. The old files are being moved to `before-NAME` |
//! | `.install` | The new files are being moved into place |

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{MigrationError, Owner};
use crate::quorum::disk::timestamped;
use crate::quorum::{Checkpoint, Folder};

/// An empty file that keeps Apache Kafka from starting. Kafka treats it as a segment, fails to parse its name, and
/// exits with an error that shows the name.
const KAFKA_LOCKOUT: &str = "run-plimsoll-migrate-export-before-starting-kafka.log";
const IMPORT: &str = "import";
const EXPORT: &str = "export";

/// Creates a file in `directory` that makes Apache Kafka refuse to start. Kafka cannot read Plimsoll's Raft files, so
/// it would otherwise start with empty metadata, as if the cluster had no topics.
///
/// # Errors
/// When the directory cannot be written.
pub fn lock_out_kafka(directory: &Path) -> io::Result<()> {
    let path = directory.join(KAFKA_LOCKOUT);
    if !path.exists() {
        File::create(path)?.sync_all()?;
    }
    sync(directory)
}

/// Undoes [`lock_out_kafka`], for a directory that holds Kafka's files.
///
/// # Errors
/// When the directory cannot be written.
pub fn admit_kafka(directory: &Path) -> io::Result<()> {
    match fs::remove_file(directory.join(KAFKA_LOCKOUT)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => sync(directory),
    }
}

/// One import or export.
struct Replacement<'a> {
    directory: &'a Path,
    name: String,
}

impl<'a> Replacement<'a> {
    fn unfinished(directory: &'a Path) -> io::Result<Vec<Self>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(directory)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if let Some((name, "part" | "ready" | "install")) = name.rsplit_once('.')
                && matches!(name.split_once('-'), Some((IMPORT | EXPORT, _)))
            {
                found.push(Self { directory, name: name.to_owned() });
            }
        }
        Ok(found)
    }

    fn staged(&self, state: &str) -> PathBuf {
        self.directory.join(format!("{}.{state}", self.name))
    }

    fn backup(&self) -> PathBuf {
        self.directory.join(format!("before-{}", self.name))
    }

    fn advance(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.staged(from), self.staged(to))?;
        sync(self.directory)
    }

    fn stage(&self, folder: &Folder, write: impl FnOnce(&Folder) -> io::Result<()>) -> io::Result<()> {
        let part = self.staged("part");
        fs::create_dir(&part)?;
        fs::create_dir(self.backup())?;
        write(&folder.within(&part))?;
        sync(&part)?;
        lock_out_kafka(self.directory)?;
        self.advance("part", "ready")
    }

    /// Installs the new files if they were written completely, and discards them otherwise.
    fn finish(&self) -> io::Result<()> {
        let backup = self.backup();
        let install = self.staged("install");

        if self.staged("part").exists() {
            if backup.exists() {
                fs::remove_dir(&backup)?;
            }
            return fs::remove_dir_all(self.staged("part"));
        }

        if self.staged("ready").exists() {
            fs::create_dir_all(&backup)?;
            let checkpoint = Checkpoint::beside(self.directory);
            if checkpoint.path().exists() {
                move_files(&[checkpoint.path().to_owned()], &backup)?;
            }
            move_files(&files(self.directory)?, &backup)?;
            self.advance("ready", "install")?;
        }

        move_files(&files(&install)?, self.directory)?;
        if self.name.starts_with(EXPORT) {
            admit_kafka(self.directory)?;
        }
        fs::remove_dir(install)?;
        sync(self.directory)
    }
}

/// Whether an import or export in `directory` has begun and not ended.
#[must_use]
pub fn is_interrupted(directory: &Path) -> bool {
    Replacement::unfinished(directory).is_ok_and(|all| !all.is_empty())
}

/// Completes or discards an import or export that was interrupted.
///
/// # Errors
/// When the directory cannot be written.
pub fn finish_interrupted(folder: &Folder) -> Result<(), MigrationError> {
    let directory = folder.directory();
    if !directory.is_dir() {
        return Ok(());
    }
    Replacement::unfinished(directory)
        .and_then(|all| all.iter().try_for_each(Replacement::finish))
        .map_err(MigrationError::io("complete an import or export in", directory))
}

/// Replaces the files in `folder` with those that `write` creates. Returns the old files' backup directory.
pub(super) fn replace_files(
    folder: &Folder,
    owner: Owner,
    write: impl FnOnce(&Folder) -> io::Result<()>,
) -> Result<PathBuf, MigrationError> {
    let directory = folder.directory();
    let name = timestamped(if owner == Owner::Plimsoll { IMPORT } else { EXPORT });
    let replacement = Replacement { directory, name };
    let staged = replacement.stage(folder, write);
    let finished = replacement.finish();
    staged.and(finished).map_err(MigrationError::io("replace the files in", directory))?;
    Ok(replacement.backup())
}

fn files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() && entry.file_name() != KAFKA_LOCKOUT {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// Moves `files`, which share a parent directory, into `to`, and syncs both directories.
fn move_files(files: &[PathBuf], to: &Path) -> io::Result<()> {
    files.iter().try_for_each(|file| fs::rename(file, to.join(file.file_name().unwrap_or_default())))?;
    sync(to)?;
    files.first().and_then(|file| file.parent()).map_or(Ok(()), sync)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}
