//! A real filesystem with an adjustable size.
//!
//! Most filesystems cannot shrink, so each is created in a large sparse image. Padding files ("spacers") outside the
//! node's directory then occupy all space beyond the requested size.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use quotafs::fault::Rule;
use rustix::fs::{FallocateFlags, fallocate, statvfs, syncfs};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

use super::Filesystem;
use crate::cluster::backend::{Skip, Usage, Volume};

/// The image size, which limits how far a disk can grow.
const IMAGE_BYTES: u64 = 1280 << 20;
/// The maximum size of a spacer, a file that takes up space to make the disk smaller. The disk grows by deleting
/// whole spacers, because Btrfs cannot free part of an extent.
const SPACER_BYTES: u64 = 16 << 20;
const BLOCK_BYTES: u64 = 4096;
/// ext4's internal reserve, which not even root can allocate.
const EXT4_INTERNAL_BYTES: u64 = 16 << 20;

impl Filesystem {
    const fn mkfs(self) -> Option<&'static str> {
        match self {
            Self::Ext4 => Some("mkfs.ext4"),
            Self::Xfs => Some("mkfs.xfs"),
            Self::Btrfs => Some("mkfs.btrfs"),
            Self::Tmpfs => None,
        }
    }

    pub(super) fn check_available(self) -> Result<(), Skip> {
        if !rustix::process::geteuid().is_root() {
            return Err(Skip("mounting a real filesystem needs root"));
        }
        let Some(mkfs) = self.mkfs() else { return Ok(()) };
        if !Path::new("/dev/loop-control").exists() {
            return Err(Skip("this machine has no loop devices"));
        }
        if Command::new(mkfs).arg("-V").output().is_ok() {
            return Ok(());
        }
        Err(Skip(match self {
            Self::Xfs => "mkfs.xfs is missing: install xfsprogs",
            Self::Btrfs => "mkfs.btrfs is missing: install btrfs-progs",
            Self::Ext4 | Self::Tmpfs => "mkfs.ext4 is missing: install e2fsprogs",
        }))
    }
}

/// A mounted real filesystem. Dropping it unmounts it and frees its loop device.
#[derive(Debug)]
pub(super) struct RealVolume {
    filesystem: Filesystem,
    mount: PathBuf,
    /// The node's directory.
    path: PathBuf,
    is_for_root: bool,
    size: Mutex<Size>,
}

#[derive(Debug, Default)]
struct Size {
    bytes: u64,
    /// The sizes of the padding files that shrink the disk, indexed by the number in each file's name.
    spacers: Vec<u64>,
}

impl RealVolume {
    /// Creates a filesystem with default options, mounts it under `home`, and sizes it so that `user` has `bytes` of
    /// free space.
    pub(super) fn mount(home: &Path, filesystem: Filesystem, bytes: u64, user: u32) -> anyhow::Result<Self> {
        let mount = home.join("mount");
        fs::create_dir(&mount).with_context(|| format!("creating {}", mount.display()))?;
        if let Some(mkfs) = filesystem.mkfs() {
            let image = home.join("image");
            File::create(&image).and_then(|file| file.set_len(IMAGE_BYTES)).context("creating an image")?;
            run(Command::new(mkfs).arg("-q").arg(&image))?;
            let mounted = run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&mount));
            mounted.map_err(skip_if_unsupported)?;
        } else {
            run(Command::new("mount")
                .args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"])
                .arg(&mount))?;
        }

        let path = mount.join("node");
        let volume = Self { filesystem, mount, path, is_for_root: user == 0, size: Mutex::default() };
        fs::create_dir(&volume.path)?;
        std::os::unix::fs::chown(&volume.path, Some(user), Some(user))?;
        volume.size.lock().bytes = volume.free_bytes()?;
        // Resize twice, because Btrfs revises its free space estimate as it allocates.
        for _ in 0..2 {
            volume.resize(bytes)?;
            volume.size.lock().bytes = volume.free_bytes()?;
        }
        Ok(volume)
    }

    /// The space that the node's user can allocate.
    fn free_bytes(&self) -> anyhow::Result<u64> {
        let space = statvfs(&self.mount)?;
        Ok(if self.is_for_root && self.filesystem == Filesystem::Ext4 {
            (space.f_bfree * space.f_frsize).saturating_sub(EXT4_INTERNAL_BYTES)
        } else {
            space.f_bavail * space.f_frsize
        })
    }

    fn spacer(&self, index: usize) -> PathBuf {
        self.mount.join(format!("spacer-{index}"))
    }

    /// Shrinks the disk by allocating up to `bytes` in padding files. Returns the bytes allocated.
    fn add_spacers(&self, spacers: &mut Vec<u64>, bytes: u64) -> anyhow::Result<u64> {
        let mut left_bytes = bytes;
        let mut file_bytes = SPACER_BYTES;
        while file_bytes.min(left_bytes) >= BLOCK_BYTES {
            let size_bytes = file_bytes.min(left_bytes);
            let path = self.spacer(spacers.len());
            let allocate = |file: File| Ok(fallocate(file, FallocateFlags::empty(), 0, size_bytes)?);
            match File::create(&path).and_then(allocate) {
                Ok(()) => {
                    spacers.push(size_bytes);
                    left_bytes -= size_bytes;
                }
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOSPC) => {
                    // The disk has no room for a padding file of this size, so remove it and retry with half the
                    // size. The removal fails harmlessly if the file was never created.
                    let _ = fs::remove_file(&path);
                    file_bytes = size_bytes / 2;
                }
                Err(error) => return Err(error).with_context(|| format!("allocating {}", path.display())),
            }
        }
        Ok(bytes - left_bytes)
    }

    /// Grows the disk by deleting the padding files that `add_spacers` created, until `bytes` are freed or none is
    /// left. Returns the bytes freed.
    fn remove_spacers(&self, spacers: &mut Vec<u64>, bytes: u64) -> anyhow::Result<u64> {
        let mut freed_bytes = 0;
        while freed_bytes < bytes
            && let Some(size_bytes) = spacers.pop()
        {
            fs::remove_file(self.spacer(spacers.len()))?;
            freed_bytes += size_bytes;
        }
        self.sync()?;
        Ok(freed_bytes)
    }

    /// Syncs the filesystem, because XFS and Btrfs free space in the background.
    fn sync(&self) -> anyhow::Result<()> {
        Ok(syncfs(File::open(&self.mount)?)?)
    }
}

impl Volume for RealVolume {
    fn path(&self) -> &Path {
        &self.path
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        let size_bytes = self.size.lock().bytes;
        let space = statvfs(&self.mount)?;
        let files = space.f_files.saturating_sub(space.f_ffree);
        Ok(Usage { used_bytes: size_bytes.saturating_sub(self.free_bytes()?), size_bytes, files })
    }

    /// Resizes the disk to `bytes`, or to the space in use if that is larger.
    fn resize(&self, bytes: u64) -> anyhow::Result<()> {
        let mut size = self.size.lock();
        let smallest_bytes = size.bytes.saturating_sub(self.free_bytes()?);
        let bytes = bytes.max(smallest_bytes);
        if self.filesystem == Filesystem::Tmpfs {
            let option = format!("remount,size={}", bytes.max(BLOCK_BYTES));
            run(Command::new("mount").args(["-o", &option]).arg(&self.mount))?;
            size.bytes = bytes;
            return Ok(());
        }

        let lacking_bytes = bytes.saturating_sub(size.bytes);
        size.bytes += self.remove_spacers(&mut size.spacers, lacking_bytes)?;
        let excess_bytes = size.bytes.saturating_sub(bytes);
        size.bytes -= self.add_spacers(&mut size.spacers, excess_bytes)?;
        self.sync()
    }

    fn limit_files(&self, files: Option<u64>) -> anyhow::Result<()> {
        files.map_or(Ok(()), |_| Err(Skip("limiting inodes needs quotafs").into()))
    }

    fn set_faults(&self, rules: Vec<Rule>) -> anyhow::Result<()> {
        if rules.is_empty() { Ok(()) } else { Err(Skip("fault rules need quotafs").into()) }
    }

    /// Only syncs the filesystem, because a real filesystem cannot be made to discard unsynced data. All written data
    /// survives, which is one valid outcome of a power loss.
    fn lose_power(&self) -> anyhow::Result<()> {
        self.sync()
    }
}

impl Drop for RealVolume {
    fn drop(&mut self) {
        if let Err(error) = unmount(&self.mount, UnmountFlags::DETACH) {
            // Only log the failure, because the unmount is retried when the test run's directory is removed.
            tracing::warn!(mount = %self.mount.display(), %error, "cannot unmount");
        }
    }
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let program = command.get_program().to_owned();
    let output =
        command.env("LC_ALL", "C").output().with_context(|| format!("running {}", program.display()))?;
    ensure!(
        output.status.success(),
        "{}: {}",
        program.display(),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

fn skip_if_unsupported(error: anyhow::Error) -> anyhow::Error {
    let message = error.to_string();
    if message.contains("unknown filesystem type") {
        Skip("this kernel does not have the filesystem").into()
    } else if message.contains("loop device")
        || message.contains("not permitted")
        || message.contains("ermission denied")
    {
        Skip("loop devices cannot be mounted here").into()
    } else {
        error
    }
}
