//! Copies and removes the content of a disk.

use std::collections::HashMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};

use crate::durability::SavedAttributes;
use crate::volume::{Copied, copy_limits, copy_sparse, read_limits, reopen_as_owner};

/// Copies a directory's content and attributes into an empty directory, preserving links, holes and directory quotas.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<Vec<Copied>> {
    let mut made = Made::default();
    copy_directory(from, to, &mut made)?;
    SavedAttributes::of(&inode(from)?)?.restore(&inode(to)?)?;
    Ok(made.copies)
}

#[derive(Default)]
struct Made {
    /// The first copy of each inode that has several names.
    linked: HashMap<u64, PathBuf>,
    copies: Vec<Copied>,
}

fn copy_directory(from: &Path, to: &Path, made: &mut Made) -> io::Result<()> {
    copy_limits(read_limits(from).as_deref(), to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        copy_entry(&entry.path(), &entry.metadata()?, &to.join(entry.file_name()), made)?;
    }
    Ok(())
}

fn copy_entry(from: &Path, found: &Metadata, to: &Path, made: &mut Made) -> io::Result<()> {
    if !found.is_dir() && found.nlink() > 1 {
        if let Some(first) = made.linked.get(&found.ino()) {
            return fs::hard_link(first, to);
        }
        made.linked.insert(found.ino(), to.to_owned());
    }
    let source = inode(from)?;
    let attributes = SavedAttributes::of(&source)?;
    match FileType::from_raw_mode(found.mode()) {
        FileType::Directory => fs::create_dir(to).and_then(|()| copy_directory(from, to, made))?,
        FileType::RegularFile => {
            copy_sparse(&reopen_as_owner(&source, OFlags::RDONLY)?.into(), &File::create_new(to)?)?;
        }
        FileType::Symlink => symlink(fs::read_link(from)?, to)?,
        kind => mknodat(CWD, to, kind, Mode::RUSR | Mode::WUSR, found.rdev())?,
    }
    made.copies.push(Copied { original: found.ino(), copy: fs::symlink_metadata(to)?.ino() });
    Ok(attributes.restore(&inode(to)?)?)
}

fn inode(path: &Path) -> io::Result<OwnedFd> {
    Ok(open(path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?)
}

/// Removes everything in a directory, including the contents of read-only subdirectories.
pub(super) fn empty(directory: &Path) -> io::Result<()> {
    fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() { remove(&entry.path())? } else { fs::remove_file(entry.path())? }
    }
    Ok(())
}

/// Remove a directory with everything in it.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    empty(directory).and_then(|()| fs::remove_dir(directory))
}
