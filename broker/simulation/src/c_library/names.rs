//! Opening, creating, renaming, removing and listing. There are no symbolic links and no permissions.

use std::ffi::c_char;

use libc::{AT_FDCWD, c_int, dirent64};

use super::arguments::{Pointer, Text, zeroed};
use crate::os::disk::{Disk, Name};
use crate::os::files::{wait_for_disk, wall_ms};
use crate::os::{self};

/// What `opendir` returns.
struct Listing {
    descriptor: c_int,
    left: Vec<dirent64>,
    current: dirent64,
}

fn wait(at: c_int, path: &str) -> os::Result<()> {
    wait_for_disk(os::with(|kernel| kernel.mount_of(at, path))?.0, false)
}

fn open_at(at: c_int, path: &str, flags: c_int) -> os::Result<c_int> {
    wait(at, path)?;
    os::with(|kernel| kernel.open(at, path, flags))
}

fn on_name(
    at: c_int,
    path: &str,
    work: impl FnOnce(&mut Disk, Name<'_>) -> os::Result<()>,
) -> os::Result<c_int> {
    wait(at, path)?;
    os::with(|kernel| {
        let (disk, name) = kernel.resolve(at, path)?;
        work(&mut kernel.disks[disk], name).map(|()| 0)
    })
}

fn on_names(
    from: &str,
    to: &str,
    work: impl FnOnce(&mut Disk, Name<'_>, Name<'_>) -> os::Result<()>,
) -> os::Result<c_int> {
    wait(AT_FDCWD, to)?;
    os::with(|kernel| {
        let (disk, from) = kernel.resolve(AT_FDCWD, from)?;
        let (target_disk, to) = kernel.resolve(AT_FDCWD, to)?;
        if disk == target_disk {
            work(&mut kernel.disks[disk], from, to).map(|()| 0)
        } else {
            Err(libc::EXDEV)
        }
    })
}

/// Lists a directory in random order, since no program may rely on one.
fn list(descriptor: c_int) -> os::Result<*mut Listing> {
    let left = os::with(|kernel| {
        let directory = kernel.file(descriptor)?;
        let disk = &kernel.disks[directory.disk];
        let mut entries = Vec::new();
        for (name, inode) in disk.entries(directory.inode)? {
            let mut entry: dirent64 = zeroed();
            entry.d_ino = *inode as u64;
            entry.d_type = if disk.inode(*inode).entries.is_some() { libc::DT_DIR } else { libc::DT_REG };
            entry.d_name.iter_mut().zip(name.bytes()).for_each(|(slot, byte)| *slot = byte as c_char);
            entries.push(entry);
        }
        os::Result::Ok(kernel.random.sample(&entries, entries.len()))
    })?;
    Ok(Box::into_raw(Box::new(Listing { descriptor, left, current: zeroed() })))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn open(path: Text, flags: c_int, mut more: ...) -> c_int {
    let creates = flags & libc::O_CREAT != 0 || flags & libc::O_TMPFILE == libc::O_TMPFILE;
    // SAFETY: a caller passes a mode if it creates a file.
    let mode = if creates { unsafe { more.next_arg() } } else { 0 };
    // SAFETY: both functions have the same contract.
    unsafe { open64(path, flags, mode) }
}

replace! {
    fn [open64](path: Text, flags: c_int, mode: u32) -> c_int {
        open_at(AT_FDCWD, path.get()?, flags)
    }

    fn [openat64](at: c_int, path: Text, flags: c_int, mode: u32) -> c_int {
        open_at(at, path.get()?, flags)
    }

    fn [mkdir](path: Text, mode: u32) -> c_int {
        on_name(AT_FDCWD, path.get()?, |disk, name| disk.create(name, true, wall_ms()).map(drop))
    }

    fn [unlink](path: Text) -> c_int {
        on_name(AT_FDCWD, path.get()?, |disk, name| disk.remove(name, false))
    }

    fn [rmdir](path: Text) -> c_int {
        on_name(AT_FDCWD, path.get()?, |disk, name| disk.remove(name, true))
    }

    fn [unlinkat](at: c_int, path: Text, flags: c_int) -> c_int {
        on_name(at, path.get()?, |disk, name| disk.remove(name, flags == libc::AT_REMOVEDIR))
    }

    fn [rename](from: Text, to: Text) -> c_int {
        on_names(from.get()?, to.get()?, Disk::rename)
    }

    fn [linkat](from_at: c_int, from: Text, to_at: c_int, to: Text, flags: c_int) -> c_int {
        assert_eq!([from_at, to_at], [AT_FDCWD; 2], "relative links are not simulated");
        on_names(from.get()?, to.get()?, |disk, from, to| disk.link(disk.lookup(from)?, to))
    }

    fn [readlink](path: Text, target: *mut c_char, length: usize) -> isize {
        os::with(|kernel| kernel.find(AT_FDCWD, path.get()?)).and(Err(libc::EINVAL))
    }

    fn [realpath](path: Text, target: *mut c_char) -> *mut c_char {
        assert!(target.is_null(), "only an allocated result is simulated");
        os::with(|kernel| kernel.find(AT_FDCWD, path.get()?))?;
        let names: Vec<_> = path.get()?.split('/').filter(|name| !matches!(*name, "" | ".")).collect();
        let absolute = format!("/{}\0", names.join("/"));
        // SAFETY: the text ends with NUL. The caller frees the copy.
        Ok(unsafe { libc::strdup(absolute.as_ptr().cast()) })
    }

    fn [opendir](path: Text) -> *mut Listing {
        list(open_at(AT_FDCWD, path.get()?, libc::O_DIRECTORY)?)
    }

    fn [fdopendir](descriptor: c_int) -> *mut Listing {
        list(descriptor)
    }

    fn [dirfd](listing: Pointer<Listing>) -> c_int {
        Ok(listing.slice(1)[0].descriptor)
    }

    fn [readdir64](listing: Pointer<Listing>) -> *mut dirent64 {
        let listing = &mut listing.slice_mut(1)[0];
        listing.current = listing.left.pop().ok_or(0)?;
        Ok(&raw mut listing.current)
    }

    fn [closedir](listing: *mut Listing) -> c_int {
        // SAFETY: `list` has made this box, and the caller closes it once.
        let listing = unsafe { Box::from_raw(listing) };
        os::with(|kernel| kernel.close(listing.descriptor)).map(|()| 0)
    }
}
