//! Reading, writing and syncing through descriptors.

use libc::{c_int, c_long};

use super::arguments::{Piece, Pointer, Text};
use crate::os::files::{OpenFile, wait_for_disk, wall_ms};
use crate::os::{self, Object, threads};

/// Waits for the file's disk, and then runs `work`.
fn on_file<T>(
    descriptor: c_int,
    work: impl FnOnce(&mut os::disk::Disk, OpenFile) -> os::Result<T>,
) -> os::Result<T> {
    wait_for_disk(os::with(|kernel| kernel.file(descriptor))?.disk, false)?;
    os::with(|kernel| {
        let file = kernel.file(descriptor)?;
        work(&mut kernel.disks[file.disk], file)
    })
}

fn seek(descriptor: c_int, position: usize) -> os::Result<()> {
    os::with(|kernel| kernel.file_mut(descriptor).map(|file| file.position = position))
}

/// Reads at `position`, or at the file's own, which it then advances.
fn read_file(descriptor: c_int, position: Option<i64>, bytes: &mut [u8]) -> os::Result<isize> {
    let (start, count) = on_file(descriptor, |disk, file| {
        let inode = disk.inode(file.inode);
        let start = position.map_or(file.position, |position| position as usize);
        if inode.entries.is_some() {
            Err(libc::EISDIR)
        } else {
            Ok((start, inode.content.read(start, bytes)?))
        }
    })?;
    if position.is_none() {
        seek(descriptor, start + count)?;
    }
    Ok(count as isize)
}

fn write_file(descriptor: c_int, position: Option<i64>, pieces: &[&[u8]]) -> os::Result<isize> {
    let (start, count) = on_file(descriptor, |disk, file| {
        if file.flags & libc::O_ACCMODE == libc::O_RDONLY {
            return Err(libc::EBADF);
        }
        let mut start = position.map_or(file.position, |position| position as usize);
        if file.flags & libc::O_APPEND != 0 {
            start = disk.inode(file.inode).content.length();
        }
        let count = match pieces {
            [piece] => disk.write(file.inode, start, piece, wall_ms()),
            _ => disk.write(file.inode, start, &pieces.concat(), wall_ms()),
        };
        Ok((start, count?))
    })?;
    if position.is_none() {
        seek(descriptor, start + count)?;
    }
    Ok(count as isize)
}

fn write_any(descriptor: c_int, pieces: &[&[u8]]) -> os::Result<isize> {
    let length = pieces.iter().map(|piece| piece.len() as isize).sum();
    if matches!(descriptor, libc::STDOUT_FILENO | libc::STDERR_FILENO) {
        os::with(|kernel| {
            let process = &mut kernel.processes[threads::caller().process];
            let output =
                if descriptor == libc::STDOUT_FILENO { &mut process.stdout } else { &mut process.stderr };
            output.extend(pieces.concat());
        });
        return Ok(length);
    }
    match os::with(|kernel| kernel.object(descriptor))? {
        Object::Socket(socket) => os::with(|kernel| kernel.send(socket, pieces)).map(|count| count as isize),
        event @ Object::Event(_) => {
            os::with(|kernel| kernel.notify(event));
            threads::preempt();
            Ok(length)
        }
        _ => write_file(descriptor, None, pieces),
    }
}

/// Writes to the simulator's standard error, on any thread.
pub(crate) fn write_real_stderr(text: &str) {
    let real = real!(write: fn(c_int, *const u8, usize) -> isize);
    // SAFETY: the text outlives the call.
    unsafe { real(libc::STDERR_FILENO, text.as_ptr(), text.len()) };
}

replace! {
    fn [read](descriptor: c_int, bytes: Pointer<u8>, length: usize) -> isize {
        if descriptor == libc::STDIN_FILENO {
            return Ok(0);
        }
        match os::with(|kernel| kernel.object(descriptor))? {
            Object::Socket(socket) => os::with(|kernel| kernel.receive(socket, bytes.slice_mut(length))).map(|count| count as isize),
            _ => read_file(descriptor, None, bytes.slice_mut(length)),
        }
    }

    fn [pread64](descriptor: c_int, bytes: Pointer<u8>, length: usize, position: i64) -> isize {
        read_file(descriptor, Some(position), bytes.slice_mut(length))
    }

    fn [write](descriptor: c_int, bytes: Pointer<u8>, length: usize) -> isize {
        write_any(descriptor, &[bytes.slice(length)])
    }

    fn [writev](descriptor: c_int, pieces: Pointer<Piece>, count: c_int) -> isize {
        write_any(descriptor, &pieces.pieces(count))
    }

    fn [pwrite64](descriptor: c_int, bytes: Pointer<u8>, length: usize, position: i64) -> isize {
        write_file(descriptor, Some(position), &[bytes.slice(length)])
    }

    fn [pwritev64](descriptor: c_int, pieces: Pointer<Piece>, count: c_int, position: i64) -> isize {
        write_file(descriptor, Some(position), &pieces.pieces(count))
    }

    fn [sendfile64](target: c_int, source: c_int, position: Pointer<i64>, length: usize) -> isize {
        let start = position.get().ok_or(libc::EINVAL)?;
        let mut bytes = vec![0; length.min(256 << 10)];
        let count = read_file(source, Some(start), &mut bytes)?;
        let sent = write_any(target, &[&bytes[..count as usize]])?;
        position.set(start + sent as i64);
        Ok(sent)
    }

    fn [copy_file_range](source: c_int, from: *mut i64, target: c_int, to: *mut i64, length: usize, flags: u32) -> isize {
        Err(libc::ENOSYS)
    }

    fn [lseek64](descriptor: c_int, distance: i64, whence: c_int) -> i64 {
        let file = os::with(|kernel| kernel.file(descriptor))?;
        let base = match whence {
            libc::SEEK_SET => 0,
            libc::SEEK_CUR => file.position,
            libc::SEEK_END => os::with(|kernel| kernel.disks[file.disk].inode(file.inode).content.length()),
            _ => return Err(libc::EINVAL),
        };
        let position = base.checked_add_signed(distance as isize).ok_or(libc::EINVAL)?;
        seek(descriptor, position).map(|()| position as i64)
    }

    fn [ftruncate64](descriptor: c_int, length: i64) -> c_int {
        on_file(descriptor, |disk, file| {
            disk.truncate(file.inode, length as usize, wall_ms());
            Ok(0)
        })
    }

    fn [truncate](path: Text, length: i64) -> c_int {
        let (disk, inode) = os::with(|kernel| kernel.find(libc::AT_FDCWD, path.get()?))?;
        wait_for_disk(disk, false)?;
        os::with(|kernel| kernel.disks[disk].truncate(inode, length as usize, wall_ms()));
        Ok(0)
    }

    fn [fallocate64](descriptor: c_int, mode: c_int, position: i64, length: i64) -> c_int {
        let range = position as usize..(position + length) as usize;
        on_file(descriptor, |disk, file| {
            match mode {
                libc::FALLOC_FL_KEEP_SIZE if position == 0 => disk.preallocate(file.inode, range.end)?,
                _ if mode & libc::FALLOC_FL_PUNCH_HOLE != 0 => disk.punch_hole(file.inode, range),
                _ => return Err(libc::EOPNOTSUPP),
            }
            Ok(0)
        })
    }

    fn [fsync, fdatasync](descriptor: c_int) -> c_int {
        wait_for_disk(os::with(|kernel| kernel.file(descriptor))?.disk, true)?;
        os::with(|kernel| kernel.sync(descriptor)).map(|()| 0)
    }

    fn [syncfs](descriptor: c_int) -> c_int {
        wait_for_disk(os::with(|kernel| kernel.file(descriptor))?.disk, true)?;
        os::with(|kernel| kernel.sync_disk(descriptor)).map(|()| 0)
    }

    fn [posix_fadvise64](descriptor: c_int, position: i64, length: i64, advice: c_int) -> c_int {
        if advice == libc::POSIX_FADV_DONTNEED && (position, length) == (0, 0) {
            let file = os::with(|kernel| kernel.file(descriptor))?;
            os::with(|kernel| kernel.disks[file.disk].evict_file(file.inode));
        }
        Ok(0)
    }

    fn [close](descriptor: c_int) -> c_int {
        os::with(|kernel| kernel.close(descriptor)).map(|()| 0)
    }

    fn [fcntl, fcntl64](descriptor: c_int, command: c_int, argument: c_long) -> c_int {
        os::with(|kernel| match command {
            libc::F_DUPFD_CLOEXEC => kernel.duplicate(descriptor),
            libc::F_OFD_SETLK => kernel.lock(descriptor).map(|()| 0),
            libc::F_GETFL => Ok(libc::O_RDWR | libc::O_NONBLOCK),
            libc::F_GETFD | libc::F_SETFD | libc::F_SETFL => Ok(0),
            _ => Err(libc::EINVAL),
        })
    }

    fn [flock](descriptor: c_int, operation: c_int) -> c_int {
        // A lock ends when its file is closed, which follows every unlock.
        if operation == libc::LOCK_UN { Ok(0) } else { os::with(|kernel| kernel.lock(descriptor)).map(|()| 0) }
    }

    fn [ioctl](descriptor: c_int, request: libc::Ioctl, argument: c_long) -> c_int {
        if request == libc::FIONBIO { Ok(0) } else { Err(libc::ENOTTY) }
    }

    fn [isatty](descriptor: c_int) -> c_int {
        Ok(0)
    }

    // As on a filesystem that sends no events, the broker finds deleted files by its periodic scan.
    fn [inotify_init1](flags: c_int) -> c_int {
        Err(libc::ENOSYS)
    }
}
