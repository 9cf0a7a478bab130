//! The index of the last applied Raft entry. It is stored outside the quorum's directory, to detect that the
//! directory was lost or replaced by an older copy.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags};

use super::format::checksum;

const VERSION: u8 = 0;

/// The `quorum-checkpoint` file, which stores the index of the last applied Raft entry. The index is used only as a
/// lower bound, so the file is not synced, and is ignored if it is damaged.
#[derive(Clone, Debug)]
pub struct Checkpoint(PathBuf);

impl Checkpoint {
    pub(super) const FILE: &str = "quorum-checkpoint";

    /// The checkpoint of the quorum whose files are in `directory`.
    #[must_use]
    pub fn beside(directory: &Path) -> Self {
        Self(directory.with_file_name(Self::FILE))
    }

    /// The file's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The recorded index, if the file is valid.
    #[must_use]
    pub fn read(&self) -> Option<u64> {
        let bytes = fs::read(&self.0).ok()?;
        let index = String::from_utf8_lossy(&bytes).lines().nth(1)?.parse().ok()?;
        bytes.starts_with(encode(index).as_bytes()).then_some(index)
    }

    /// Overwrites the file in place, which needs no free space.
    ///
    /// # Errors
    /// When the file cannot be created or written.
    #[deprecated(note = "use `write_beside`, which writes nothing below a mount point")]
    pub fn write(&self, index: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(&self.0)?;
        file.write_all_at(encode(index).as_bytes(), 0)
    }

    /// Writes the checkpoint of the quorum in `directory`, in place, which needs no free space. It writes only
    /// where that directory is: after an unmount, the path leads below the mount point.
    ///
    /// # Errors
    /// When `directory` is missing, or the file cannot be created or written.
    pub fn write_beside(directory: &Path, index: u64) -> io::Result<()> {
        let name = directory.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        // The path is resolved once, so that no unmount can come between the check and the write.
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let parent = rustix::fs::open(directory.with_file_name("."), flags, Mode::empty())?;
        rustix::fs::statat(&parent, name, AtFlags::empty())?;

        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&parent, Self::FILE, flags, Mode::from_raw_mode(0o666))?;
        File::from(file).write_all_at(encode(index).as_bytes(), 0)
    }
}

fn encode(index: u64) -> String {
    let lines = format!("{VERSION}\n{index:020}\n");
    format!("{lines}{:08x}\n", checksum(lines.as_bytes(), &[]))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::{CWD, RenameFlags, renameat_with};

    use super::*;

    #[test]
    fn an_unmount_during_a_write_leaves_the_mount_point_empty() {
        let root = tempfile::tempdir().unwrap();
        let [disk, below, link, other] = ["disk", "below", "link", "other"].map(|it| root.path().join(it));
        fs::create_dir_all(disk.join("quorum")).unwrap();
        fs::create_dir(&below).unwrap();
        // Exchanging the links has the effect of an unmount or a mount.
        symlink(&disk, &link).unwrap();
        symlink(&below, &other).unwrap();

        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for index in 1..=20_000 {
                    while let Err(error) = Checkpoint::write_beside(&link.join("quorum"), index) {
                        assert_eq!(error.kind(), io::ErrorKind::NotFound);
                    }
                }
            });
            while !writer.is_finished() {
                renameat_with(CWD, &link, CWD, &other, RenameFlags::EXCHANGE).unwrap();
            }
        });
        assert_eq!(below.read_dir().unwrap().count(), 0);
        assert_eq!(Checkpoint::beside(&disk.join("quorum")).read(), Some(20_000));
    }
}
