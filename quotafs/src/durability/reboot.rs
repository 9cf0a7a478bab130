//! Restores directory entries after a power loss.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, fstat, linkat, mkdirat, mknodat, openat, readlinkat, renameat,
    symlinkat,
};
use rustix::io::Errno;

use super::Pin;
use super::attributes::SavedAttributes;
use super::names::PreviousInode;
use crate::volume::{Copied, InodeId, by_descriptor, copy_sparse, reopen_as_owner};

/// A temporary directory that holds displaced entries while the durable ones are restored.
const STAGING_DIRECTORY: &str = ".quotafs-crash";

/// A directory entry, and the inode to restore it to.
#[derive(Debug)]
pub(super) struct EntryToRestore {
    pub(super) directory: InodeId,
    pub(super) name: OsString,
    pub(super) descriptor: Pin,
    pub(super) previous: Option<PreviousInode>,
}

/// Points each entry at its previous inode, or removes it if it had none. Returns the recreated inodes.
pub(super) fn restore_entries(root: &OwnedFd, names: Vec<EntryToRestore>) -> Result<Vec<Copied>, Errno> {
    if names.is_empty() {
        return Ok(Vec::new());
    }

    let staging_path = by_descriptor(root).join(STAGING_DIRECTORY);
    remove(&staging_path)?;
    mkdirat(root, STAGING_DIRECTORY, Mode::RWXU)?;
    let staging = openat(root, STAGING_DIRECTORY, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    for (index, EntryToRestore { descriptor, name, .. }) in names.iter().enumerate() {
        match renameat(descriptor.get()?, name, &staging, index.to_string()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno),
        }
    }

    let mut recreated = Recreated::default();
    let mut left = names;
    // Restore the entries in passes, because a removed directory must be recreated before the entries in it. Each
    // pass restores the entries whose directory now exists.
    loop {
        let is_there = |entry: &EntryToRestore| {
            recreated.inodes.contains_key(&entry.directory)
                || entry.descriptor.get().is_ok_and(|found| exists(&found))
        };
        let (ready, waiting): (Vec<_>, Vec<_>) = left.into_iter().partition(is_there);
        if ready.is_empty() {
            break;
        }
        ready.into_iter().try_for_each(|entry| recreated.restore_entry(entry))?;
        left = waiting;
    }

    recreated.inodes.values().try_for_each(|(inode, attributes)| attributes.restore(&*inode.get()?))?;
    remove(&staging_path)?;
    Ok(recreated.copies)
}

fn remove(staging_path: &Path) -> Result<(), Errno> {
    match std::fs::remove_dir_all(staging_path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(errno(&error)),
        _ => Ok(()),
    }
}

fn errno(error: &std::io::Error) -> Errno {
    Errno::from_io_error(error).unwrap_or(Errno::IO)
}

fn exists(inode: &OwnedFd) -> bool {
    fstat(inode).is_ok_and(|stat| stat.st_nlink > 0)
}

/// The inodes that were recreated after a power loss.
#[derive(Debug, Default)]
struct Recreated {
    /// The new inodes with their attributes, by the id of the deleted inode that each one replaces.
    inodes: HashMap<InodeId, (Pin, SavedAttributes)>,
    copies: Vec<Copied>,
}

impl Recreated {
    fn restore_entry(
        &mut self,
        EntryToRestore { directory, name, descriptor, previous }: EntryToRestore,
    ) -> Result<(), Errno> {
        let Some(PreviousInode { id, inode }) = previous else { return Ok(()) };
        let directory = self.inodes.get(&directory).map_or(&descriptor, |(recreated, _)| recreated).get()?;
        if let Some((recreated, _)) = self.inodes.get(&id) {
            let recreated = recreated.get()?;
            return linkat(CWD, by_descriptor(&recreated), &*directory, &name, AtFlags::SYMLINK_FOLLOW);
        }

        let inode = inode.get()?;
        let path = by_descriptor(&inode);
        let stat = fstat(&inode)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        if exists(&inode) {
            if kind != FileType::Directory {
                return linkat(CWD, path, &*directory, &name, AtFlags::SYMLINK_FOLLOW);
            }
            let now = std::fs::read_link(path).map_err(|error| errno(&error))?;
            return renameat(CWD, now, &*directory, &name);
        }

        // The inode's last link was removed, and link(2) cannot give such an inode a name again. Create a copy of it
        // instead.
        match kind {
            FileType::Directory => mkdirat(&*directory, &name, Mode::RWXU)?,
            FileType::Symlink => symlinkat(readlinkat(&inode, "", Vec::new())?, &*directory, &name)?,
            FileType::RegularFile => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let recreated = File::from(openat(&*directory, &name, flags, Mode::RUSR | Mode::WUSR)?);
                let old = File::from(reopen_as_owner(&inode, OFlags::RDONLY)?);
                copy_sparse(&old, &recreated).map_err(|error| errno(&error))?;
            }
            _ => mknodat(&*directory, &name, kind, Mode::RUSR | Mode::WUSR, stat.st_rdev)?,
        }

        let recreated =
            openat(&*directory, &name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        self.copies.push(Copied { original: stat.st_ino, copy: fstat(&recreated)?.st_ino });
        self.inodes.insert(id, (Pin::new(Arc::new(recreated)), SavedAttributes::of(&inode)?));
        Ok(())
    }
}
