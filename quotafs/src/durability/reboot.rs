//! Putting names back after a power loss.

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
use super::attributes::Known;
use super::names::PreviousInode;
use crate::volume::{InodeId, by_descriptor, copy_sparse, reopen_as_owner};

/// Where a power loss puts what has to make room, while it puts other things back.
const HOLD: &str = ".quotafs-crash";

/// A name, and what it has to stand for.
#[derive(Debug)]
pub(super) struct PutBack {
    pub(super) directory: InodeId,
    pub(super) name: OsString,
    pub(super) descriptor: Pin,
    pub(super) previous: Option<PreviousInode>,
}

/// Let names stand for what they did.
pub(super) fn put_back(root: &OwnedFd, names: Vec<PutBack>) -> Result<(), Errno> {
    if names.is_empty() {
        return Ok(());
    }
    let hold = by_descriptor(root).join(HOLD);
    remove(&hold)?;
    mkdirat(root, HOLD, Mode::RWXU)?;
    let held = openat(root, HOLD, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    for (index, PutBack { descriptor, name, .. }) in names.iter().enumerate() {
        match renameat(descriptor.get()?, name, &held, index.to_string()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno),
        }
    }
    let mut made = Made::default();
    let mut left = names;
    // A directory that was removed has to be back before what was in it.
    loop {
        let is_there = |put_back: &PutBack| {
            made.0.contains_key(&put_back.directory)
                || put_back.descriptor.get().is_ok_and(|found| exists(&found))
        };
        let (ready, waiting): (Vec<_>, Vec<_>) = left.into_iter().partition(is_there);
        if ready.is_empty() {
            break;
        }
        ready.into_iter().try_for_each(|put_back| made.put_back(put_back))?;
        left = waiting;
    }
    made.0.values().try_for_each(|(inode, known)| known.restore(&*inode.get()?))?;
    remove(&hold)
}

fn remove(hold: &Path) -> Result<(), Errno> {
    match std::fs::remove_dir_all(hold) {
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

/// Inodes that were gone and are recreated, by the number that they had, with their attributes.
#[derive(Debug, Default)]
struct Made(HashMap<InodeId, (Pin, Known)>);

impl Made {
    fn put_back(&mut self, PutBack { directory, name, descriptor, previous }: PutBack) -> Result<(), Errno> {
        let Some(PreviousInode { id, inode }) = previous else { return Ok(()) };
        let directory = self.0.get(&directory).map_or(&descriptor, |(made, _)| made).get()?;
        if let Some((made, _)) = self.0.get(&id) {
            let made = made.get()?;
            return linkat(CWD, by_descriptor(&made), &*directory, &name, AtFlags::SYMLINK_FOLLOW);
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
        // link(2) cannot bring back an inode without a name.
        match kind {
            FileType::Directory => mkdirat(&*directory, &name, Mode::RWXU)?,
            FileType::Symlink => symlinkat(readlinkat(&inode, "", Vec::new())?, &*directory, &name)?,
            FileType::RegularFile => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let made = File::from(openat(&*directory, &name, flags, Mode::RUSR | Mode::WUSR)?);
                let old = File::from(reopen_as_owner(&inode, OFlags::RDONLY)?);
                copy_sparse(&old, &made).map_err(|error| errno(&error))?;
            }
            _ => mknodat(&*directory, &name, kind, Mode::RUSR | Mode::WUSR, stat.st_rdev)?,
        }
        let made =
            openat(&*directory, &name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        self.0.insert(id, (Pin::new(Arc::new(made)), Known::of(&inode)?));
        Ok(())
    }
}
