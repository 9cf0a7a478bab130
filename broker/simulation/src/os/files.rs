//! Paths, open files, and the time that a disk takes.

use super::disk::{InodeId, Name, ROOT};
use super::{DiskId, Kernel, MachineId, Object, Result, clock, threads, with};

#[derive(Clone, Copy)]
pub(crate) struct OpenFile {
    pub(crate) disk: DiskId,
    pub(crate) inode: InodeId,
    pub(crate) position: usize,
    pub(crate) flags: i32,
    has_lock: bool,
    /// The file's `sync_errors` when it was opened or last synced.
    seen_sync_errors: u64,
}

/// Blocks the calling thread for as long as an operation on `disk` takes, and fails if the disk does.
pub(crate) fn wait_for_disk(disk: DiskId, is_sync: bool) -> Result<()> {
    let delay_ms = with(|kernel| {
        let behavior = kernel.disks[disk].behavior;
        let is_delayed =
            behavior.delay_ms_max > 0 && (is_sync || kernel.random.percent(behavior.delayed_percent));
        if is_delayed { kernel.random.magnitude(1, behavior.delay_ms_max) } else { 0 }
    });
    if delay_ms > 0 {
        threads::sleep(delay_ms);
    } else {
        threads::preempt();
    }
    loop {
        let behavior = with(|kernel| kernel.disks[disk].behavior);
        let until_ms =
            behavior.stalled_until_ms.max(if is_sync { behavior.syncs_stalled_until_ms } else { 0 });
        if until_ms <= clock::now_ms() {
            break;
        }
        with(|kernel| kernel.disks[disk].failures += 1);
        threads::block(None, Some(until_ms));
    }
    with(|kernel| {
        let disk = &mut kernel.disks[disk];
        if disk.behavior.failing == 0 {
            return Ok(());
        }
        disk.behavior.failing -= 1;
        disk.failures += 1;
        Err(libc::EIO)
    })
}

/// The wall clock of the calling thread's machine.
pub(crate) fn wall_ms() -> i64 {
    clock::wall_ms_of(threads::caller().machine)
}

impl Kernel {
    /// The disk of `path`, the directory at which to start there, and the rest of the path. `at` is the descriptor
    /// of the directory to which a relative path refers. Every process works in the root.
    pub(crate) fn mount_of<'a>(&self, at: i32, path: &'a str) -> Result<(DiskId, InodeId, &'a str)> {
        if at != libc::AT_FDCWD && !path.starts_with('/') {
            return self.file(at).map(|directory| (directory.disk, directory.inode, path));
        }
        let mounts = &self.machine().mounts;
        let path = path.trim_start_matches('/');
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        Ok(mounts.get(first).map_or((mounts[""], ROOT, path), |disk| (*disk, ROOT, rest)))
    }

    pub(crate) fn resolve<'a>(&self, at: i32, path: &'a str) -> Result<(DiskId, Name<'a>)> {
        let (disk, start, rest) = self.mount_of(at, path)?;
        Ok((disk, self.disks[disk].resolve(start, rest)?))
    }

    pub(crate) fn find(&self, at: i32, path: &str) -> Result<(DiskId, InodeId)> {
        let (disk, name) = self.resolve(at, path)?;
        Ok((disk, self.disks[disk].lookup(name)?))
    }

    pub(crate) fn file(&self, descriptor: i32) -> Result<OpenFile> {
        match self.object(descriptor)? {
            Object::File(file) => Ok(self.open_files[&file]),
            _ => Err(libc::EINVAL),
        }
    }

    pub(crate) fn file_mut(&mut self, descriptor: i32) -> Result<&mut OpenFile> {
        match self.object(descriptor)? {
            Object::File(file) => self.open_files.get_mut(&file).ok_or(libc::EBADF),
            _ => Err(libc::EINVAL),
        }
    }

    pub(crate) fn open(&mut self, at: i32, path: &str, flags: i32) -> Result<i32> {
        self.check_descriptor_limit()?;
        let has = |flag| flags & flag != 0;
        let (disk_id, name) = self.resolve(at, path)?;
        let disk = &mut self.disks[disk_id];
        let inode = match disk.lookup(name) {
            Ok(_) if has(libc::O_CREAT) && has(libc::O_EXCL) => Err(libc::EEXIST),
            Err(libc::ENOENT) if has(libc::O_CREAT) => disk.create(name, false, wall_ms()),
            found => found,
        }?;
        match disk.inode(inode).entries {
            Some(_) if has(libc::O_ACCMODE) => return Err(libc::EISDIR),
            None if has(libc::O_DIRECTORY) => return Err(libc::ENOTDIR),
            None if has(libc::O_TRUNC) => disk.truncate(inode, 0, wall_ms()),
            _ => {}
        }
        disk.change(inode, |inode| inode.opens += 1);
        let seen_sync_errors = disk.inode(inode).sync_errors;
        let file = self.new_object_number();
        let opened = OpenFile { disk: disk_id, inode, position: 0, flags, has_lock: false, seen_sync_errors };
        self.open_files.insert(file, opened);
        self.install(Object::File(file))
    }

    /// Syncs a file. As on Linux, a failure is reported once to each description that had the file open.
    pub(crate) fn sync(&mut self, descriptor: i32) -> Result<()> {
        let file = self.file(descriptor)?;
        let disk = &mut self.disks[file.disk];
        disk.fail_syncs(|inode| inode == file.inode);
        disk.sync(file.inode);
        let errors = disk.inode(file.inode).sync_errors;
        self.file_mut(descriptor)?.seen_sync_errors = errors;
        if errors == file.seen_sync_errors { Ok(()) } else { Err(libc::EIO) }
    }

    /// Syncs the whole disk that a file is on.
    pub(crate) fn sync_disk(&mut self, descriptor: i32) -> Result<()> {
        let file = self.file(descriptor)?;
        let disk = &mut self.disks[file.disk];
        let has_failed = disk.fail_syncs(|_| true);
        disk.sync_all();
        if has_failed { Err(libc::EIO) } else { Ok(()) }
    }

    /// Takes the file's exclusive lock, until the file is closed.
    pub(crate) fn lock(&mut self, descriptor: i32) -> Result<()> {
        let file = self.file(descriptor)?;
        let was_locked =
            self.disks[file.disk].change(file.inode, |inode| std::mem::replace(&mut inode.is_locked, true));
        if was_locked && !file.has_lock {
            return Err(libc::EAGAIN);
        }
        self.file_mut(descriptor)?.has_lock = true;
        Ok(())
    }

    pub(super) fn close_file(&mut self, file: usize) {
        let file = self.open_files.remove(&file).expect("a file is closed once");
        self.disks[file.disk].change(file.inode, |inode| {
            inode.opens -= 1;
            inode.is_locked &= !file.has_lock;
        });
    }

    /// Replaces a file on a machine's root disk, and creates its directories.
    pub(crate) fn put_file(&mut self, machine: MachineId, path: &str, content: &str) {
        let disk = &mut self.disks[self.machines[machine].mounts[""]];
        let mut names = path.split('/').filter(|name| !name.is_empty()).peekable();
        let mut inode = ROOT;
        while let Some(name) = names.next() {
            let found = disk.lookup((inode, name));
            inode = found
                .or_else(|_| disk.create((inode, name), names.peek().is_some(), 0))
                .expect("the root has room");
        }
        disk.truncate(inode, 0, 0);
        disk.write(inode, 0, content.as_bytes(), 0).expect("the root has room");
    }
}
