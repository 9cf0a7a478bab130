//! Finds files that can be deleted without losing records. This frees space before the broker starts, in a full log
//! directory that has no ballast file (space set aside for when the disk fills) to release.

use std::path::Path;

use super::directory_kind::{Content, DirectoryKind};
use crate::FileError;
use crate::directory::{checkpoint, clean_stop};
use crate::log::offline::{Spare, SpareKind, spare_in_partition};
use crate::log::{LastStop, io};

/// Lists what can be freed in a log directory without losing a record. Changes nothing.
///
/// # Errors
/// When the directory cannot be read. A partition that cannot be read is skipped.
pub fn spare_files(path: &Path) -> Result<Vec<Spare>, FileError> {
    let mut checkpointed = checkpoint::read_with(path, |_, _| {})?;
    let clean = clean_stop::is_marked(path);
    let checkpoints = checkpoint::dispensable(path);
    let mut spare: Vec<_> =
        checkpoints.filter_map(|file| Spare::of(file, SpareKind::Checkpoint, 0)).collect();
    for dir in io::list(path)?.into_iter().map(|name| path.join(name)).filter(|it| it.is_dir()) {
        match DirectoryKind::of(&dir) {
            DirectoryKind::Log(partition) => {
                let offsets = checkpointed.remove(&partition).unwrap_or_default();
                spare.extend(spare_in_partition(&dir, LastStop { clean, offsets }).unwrap_or_default());
            }
            DirectoryKind::Deleted => {
                let files = io::list(&dir).unwrap_or_default().into_iter();
                spare.extend(files.filter_map(|name| Spare::of(dir.join(name), SpareKind::Leftover, 0)));
            }
            _ => {}
        }
    }
    Ok(spare)
}

/// Whether a log directory has a partition's log.
pub(super) fn holds_logs(path: &Path) -> bool {
    io::list(path).unwrap_or_default().into_iter().map(|name| path.join(name)).any(|dir| {
        DirectoryKind::of(&dir) != DirectoryKind::Other
            && Content::of(&dir).is_ok_and(|it| it == Content::Log)
    })
}
