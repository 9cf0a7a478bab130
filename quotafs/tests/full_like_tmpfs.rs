//! Runs random operations on quotafs and on a tmpfs of the same size. Results, errors and free space must
//! match, and the accounting must be exact afterwards.

use std::ffi::CString;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Command;

use proptest::prelude::*;
use proptest::test_runner::{FileFailurePersistence, TestRunner};
use quotafs::{MIB, QuotaDir};
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, Mode, OFlags, RenameFlags, SeekFrom, copy_file_range, fallocate, fstat,
    ftruncate, linkat, lstat, mkdirat, open, openat, renameat_with, seek, statvfs, symlinkat, unlinkat,
};
use rustix::io::{Errno, pread, pwrite};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

const BLOCK: u64 = 4096;
const BLOCKS: u64 = 48;
const INODES: u64 = 12;
const SLOTS: usize = 4;

/// One of a small set of names, so that operations often collide.
#[derive(Debug, Clone, Copy)]
struct Name(u8);

impl Name {
    fn path(self) -> &'static str {
        ["a", "b", "c", "d", "dir", "dir/a", "dir/b", "dir/inner"][usize::from(self.0)]
    }
}

#[derive(Debug, Clone)]
enum Step {
    Open { slot: usize, name: Name, reads: bool, create: bool, exclusive: bool, truncate: bool, append: bool },
    OpenUnnamed { slot: usize },
    Close { slot: usize },
    Write { slot: usize, offset: u64, length: usize },
    Append { slot: usize, length: usize },
    Read { slot: usize, offset: u64, length: usize },
    Copy { from: usize, to: usize, offset: u64, length: usize },
    SetSize { slot: usize, size: u64 },
    Allocate { slot: usize, offset: u64, length: u64, keep_size: bool },
    Punch { slot: usize, offset: u64, length: u64 },
    SeekHole { slot: usize, offset: u64 },
    Unlink { name: Name },
    MakeDirectory { name: Name },
    RemoveDirectory { name: Name },
    Symlink { name: Name },
    Link { from: Name, to: Name },
    Rename { from: Name, to: Name, flags: u32 },
    Stat { name: Name },
}

fn step(links: bool) -> impl Strategy<Value = Step> {
    let slot = || 0..SLOTS;
    let name = || (0..8_u8).prop_map(Name);
    // Favor offsets at block boundaries.
    let offset = || {
        (0..BLOCKS + 8, prop_oneof![Just(0), Just(1), Just(BLOCK - 1), 0..BLOCK])
            .prop_map(|(b, o)| b * BLOCK + o)
    };
    let length = || prop_oneof![1..3 * BLOCK, (1..BLOCKS + 8).prop_map(|blocks| blocks * BLOCK)];
    let link = (name(), name()).prop_map(|(from, to)| Step::Link { from, to });
    let flags = prop_oneof![3 => Just(0), 1 => Just(1), 1 => Just(2)];

    prop_oneof![
        6 => (
            (slot(), name(), prop::bool::weighted(0.7)),
            (any::<bool>(), prop::bool::weighted(0.2), prop::bool::weighted(0.3), prop::bool::weighted(0.2)),
        )
            .prop_map(|((slot, name, reads), (create, exclusive, truncate, append))| {
                Step::Open { slot, name, reads, create, exclusive, truncate, append }
            }),
        1 => slot().prop_map(|slot| Step::OpenUnnamed { slot }),
        3 => slot().prop_map(|slot| Step::Close { slot }),
        10 => (slot(), offset(), length()).prop_map(|(slot, offset, l)| Step::Write { slot, offset, length: l as usize }),
        3 => (slot(), length()).prop_map(|(slot, length)| Step::Append { slot, length: length as usize }),
        2 => (slot(), offset(), length()).prop_map(|(slot, offset, l)| Step::Read { slot, offset, length: l as usize }),
        2 => (slot(), slot(), offset(), length())
            .prop_map(|(from, to, offset, l)| Step::Copy { from, to, offset, length: l as usize }),
        4 => (slot(), offset()).prop_map(|(slot, size)| Step::SetSize { slot, size }),
        4 => (slot(), offset(), length(), any::<bool>())
            .prop_map(|(slot, offset, length, keep_size)| Step::Allocate { slot, offset, length, keep_size }),
        4 => (slot(), offset(), length()).prop_map(|(slot, offset, length)| Step::Punch { slot, offset, length }),
        1 => (slot(), offset()).prop_map(|(slot, offset)| Step::SeekHole { slot, offset }),
        4 => name().prop_map(|name| Step::Unlink { name }),
        2 => name().prop_map(|name| Step::MakeDirectory { name }),
        1 => name().prop_map(|name| Step::RemoveDirectory { name }),
        1 => name().prop_map(|name| Step::Symlink { name }),
        2 => if links { link.boxed() } else { name().prop_map(|name| Step::Unlink { name }).boxed() },
        3 => (name(), name(), flags).prop_map(|(from, to, flags)| Step::Rename { from, to, flags }),
        2 => name().prop_map(|name| Step::Stat { name }),
    ]
}

/// One of the two filesystems being compared (quotafs or tmpfs), with the files that the test has open on it.
struct Side<'a> {
    root: &'a Path,
    directory: OwnedFd,
    slots: [Option<OwnedFd>; SLOTS],
}

impl<'a> Side<'a> {
    fn new(root: &'a Path) -> Self {
        let directory = open(root, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty()).unwrap();
        Self { root, directory, slots: [const { None }; SLOTS] }
    }

    fn slot(&self, slot: usize) -> Result<&OwnedFd, Errno> {
        self.slots[slot].as_ref().ok_or(Errno::BADF)
    }

    /// Executes a step and returns the values to compare between quotafs and tmpfs.
    fn run(&mut self, step: &Step) -> Result<Vec<u64>, Errno> {
        let nothing = Vec::new;
        match *step {
            Step::Open { slot, name, reads, create, exclusive, truncate, append } => {
                let mut flags = if reads { OFlags::RDWR } else { OFlags::WRONLY };
                flags.set(OFlags::CREATE, create);
                flags.set(OFlags::EXCL, create && exclusive);
                flags.set(OFlags::TRUNC, truncate);
                flags.set(OFlags::APPEND, append);
                let file = openat(&self.directory, name.path(), flags, Mode::from_raw_mode(0o644))?;
                self.slots[slot] = Some(file);
                Ok(nothing())
            }
            Step::OpenUnnamed { slot } => {
                let flags = OFlags::RDWR | OFlags::TMPFILE;
                self.slots[slot] = Some(openat(&self.directory, ".", flags, Mode::from_raw_mode(0o600))?);
                Ok(nothing())
            }
            Step::Close { slot } => {
                self.slots[slot] = None;
                Ok(nothing())
            }
            Step::Write { slot, offset, length } => {
                let data: Vec<u8> =
                    (0..length).map(|index| (index as u8).wrapping_add(length as u8) | 1).collect();
                Ok(vec![pwrite(self.slot(slot)?, &data, offset)? as u64])
            }
            Step::Append { slot, length } => {
                let file = self.slot(slot)?;
                seek(file, SeekFrom::End(0))?;
                Ok(vec![rustix::io::write(file, &vec![7; length])? as u64])
            }
            Step::Read { slot, offset, length } => {
                let mut data = vec![0; length];
                let read = pread(self.slot(slot)?, &mut data, offset)?;
                Ok(data[..read].iter().map(|byte| u64::from(*byte)).collect())
            }
            Step::Copy { from, to, mut offset, length } => {
                let mut start = 0;
                let (from, to) = (self.slot(from)?, self.slot(to)?);
                if fstat(from)?.st_ino == fstat(to)?.st_ino {
                    return Ok(nothing());
                }
                Ok(vec![copy_file_range(from, Some(&mut start), to, Some(&mut offset), length)? as u64])
            }
            Step::SetSize { slot, size } => ftruncate(self.slot(slot)?, size).map(|()| nothing()),
            Step::Allocate { slot, offset, length, keep_size } => {
                let flags = if keep_size { FallocateFlags::KEEP_SIZE } else { FallocateFlags::empty() };
                fallocate(self.slot(slot)?, flags, offset, length).map(|()| nothing())
            }
            Step::Punch { slot, offset, length } => {
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                fallocate(self.slot(slot)?, flags, offset, length).map(|()| nothing())
            }
            // Do not compare the exact offset: a filesystem may treat an unwritten extent as data or as a hole.
            Step::SeekHole { slot, offset } => {
                let at = seek(self.slot(slot)?, SeekFrom::Hole(offset))?;
                Ok(vec![u64::from(at >= offset)])
            }
            Step::Unlink { name } => {
                unlinkat(&self.directory, name.path(), AtFlags::empty()).map(|()| nothing())
            }
            Step::MakeDirectory { name } => {
                mkdirat(&self.directory, name.path(), Mode::from_raw_mode(0o755)).map(|()| nothing())
            }
            Step::RemoveDirectory { name } => {
                unlinkat(&self.directory, name.path(), AtFlags::REMOVEDIR).map(|()| nothing())
            }
            Step::Symlink { name } => symlinkat("a", &self.directory, name.path()).map(|()| nothing()),
            Step::Link { from, to } => {
                let (from, to) = (self.root.join(from.path()), self.root.join(to.path()));
                linkat(CWD, from, CWD, to, AtFlags::empty()).map(|()| nothing())
            }
            Step::Rename { from, to, flags } => {
                let flags = RenameFlags::from_bits_retain(flags);
                let renamed = renameat_with(&self.directory, from.path(), &self.directory, to.path(), flags);
                match renamed {
                    // rename(2) allows either error for a non-empty directory, and XFS returns EEXIST.
                    Err(Errno::EXIST) if flags.is_empty() => Err(Errno::NOTEMPTY),
                    renamed => renamed.map(|()| nothing()),
                }
            }
            Step::Stat { name } => {
                let stat = lstat(self.root.join(name.path()))?;
                let is_file = stat.st_mode & libc::S_IFMT == libc::S_IFREG;
                let (size, blocks) =
                    if is_file { (stat.st_size as u64, stat.st_blocks as u64) } else { (0, 0) };
                let links = if stat.st_mode & libc::S_IFMT == libc::S_IFDIR { 0 } else { stat.st_nlink };
                Ok(vec![u64::from(stat.st_mode), size, blocks, links])
            }
        }
    }

    fn has_deleted_file(&self) -> bool {
        self.slots.iter().flatten().any(|file| fstat(file).unwrap().st_nlink == 0)
    }

    /// The block and inode counts from `statvfs`, as `df` reports them.
    fn space(&self) -> [u64; 5] {
        let space = statvfs(self.root).unwrap();
        [space.f_blocks, space.f_bfree, space.f_bavail, space.f_files, space.f_ffree]
    }

    fn contents(&self) -> Vec<Option<Vec<u8>>> {
        let read = |slot: &Option<OwnedFd>| {
            let file = slot.as_ref()?;
            let mut data = vec![0; fstat(file.as_fd()).unwrap().st_size as usize];
            // Reopen through /proc, because the file may be write-only and unlinked.
            let path = format!("/proc/self/fd/{}", file.as_raw_fd());
            let length = pread(open(path, OFlags::RDONLY, Mode::empty()).unwrap(), &mut data, 0).unwrap();
            data.truncate(length);
            Some(data)
        };
        self.slots.iter().map(read).collect()
    }
}

/// A loop-mounted XFS, which allocates differently from ext4.
struct Xfs(tempfile::TempDir);

impl Xfs {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let image = directory.path().join("image");
        std::fs::File::create(&image).unwrap().set_len(512 * MIB).unwrap();
        run_command(Command::new("mkfs.xfs").arg("-q").arg(&image));
        let this = Self(directory);
        std::fs::create_dir(this.path()).unwrap();
        run_command(Command::new("mount").args(["-o", "loop"]).arg(image).arg(this.path()));
        this
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("mount")
    }
}

impl Drop for Xfs {
    fn drop(&mut self) {
        unmount(self.path(), UnmountFlags::DETACH).unwrap();
    }
}

pub(crate) fn run_command(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

struct Tmpfs(tempfile::TempDir);

impl Tmpfs {
    fn new(inodes: u64) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let options = CString::new(format!("size={},nr_inodes={inodes}", BLOCKS * BLOCK)).unwrap();
        mount("tmpfs", directory.path(), "tmpfs", MountFlags::empty(), options.as_c_str()).unwrap();
        Self(directory)
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        unmount(self.0.path(), UnmountFlags::DETACH).unwrap();
    }
}

/// The quotafs mount and the tmpfs that it is compared with. Both are reused across test cases.
struct Pair {
    disk: QuotaDir,
    tmpfs: Tmpfs,
    /// The number of leading `statvfs` values to compare. Inode counts are compared only under an inode limit.
    comparable: usize,
}

impl Pair {
    /// Mounts quotafs and a tmpfs with a limit of `inodes` (0 for none). A test that sets a limit must not create
    /// hard links, because tmpfs counts each extra link against the limit and quotafs does not.
    fn new(inodes: u64, directory: &Path) -> Self {
        let disk = QuotaDir::builder().parent(directory).quota(BLOCKS * BLOCK);
        let disk = if inodes > 0 { disk.inodes(inodes) } else { disk }.build().unwrap();
        Self { disk, tmpfs: Tmpfs::new(inodes), comparable: if inodes > 0 { 5 } else { 3 } }
    }

    fn compare(&self, steps: &[Step]) -> Result<(), TestCaseError> {
        let (mut ours, mut model) = (Side::new(self.disk.path()), Side::new(self.tmpfs.0.path()));
        let outcome = self.compare_steps(steps, &mut ours, &mut model);
        for side in [ours, model] {
            let root = side.root;
            drop(side);
            for entry in std::fs::read_dir(root).unwrap().map(Result::unwrap) {
                let path = entry.path();
                if entry.file_type().unwrap().is_dir() {
                    std::fs::remove_dir_all(path).unwrap();
                } else {
                    std::fs::remove_file(path).unwrap();
                }
            }
        }
        outcome?;
        let status = self.disk.status().unwrap();
        prop_assert_eq!((status.mount.used_bytes, status.mount.used_inodes), (0, 1));
        Ok(())
    }

    fn compare_steps(&self, steps: &[Step], ours: &mut Side, model: &mut Side) -> Result<(), TestCaseError> {
        for (index, step) in steps.iter().enumerate() {
            prop_assert_eq!(ours.run(step), model.run(step), "step {}: {:?}", index, step);
            let (space, of_model) = (ours.space(), model.space());
            if of_model[4] < space[4] && space[..4] == of_model[..4] && ours.has_deleted_file() {
                // Stop comparing: unlike quotafs, tmpfs keeps a removed directory's inode while a deleted file
                // from it is open, so it runs out of inodes sooner.
                break;
            }
            let shown = ..self.comparable;
            prop_assert_eq!(&space[shown], &of_model[shown], "space after step {}: {:?}", index, step);
        }
        prop_assert_eq!(ours.contents(), model.contents());
        let report = self.disk.verify().unwrap();
        prop_assert!(report.drifts.is_empty(), "{:?}", report.drifts);
        Ok(())
    }
}

fn run(cases: u32, inodes: u64, steps_max: usize) {
    run_in(&std::env::temp_dir(), cases, inodes, steps_max);
}

/// Runs the comparison with quotafs's backing directory inside `directory`.
fn run_in(directory: &Path, cases: u32, inodes: u64, steps_max: usize) {
    let pair = Pair::new(inodes, directory);
    let regressions = Box::new(FileFailurePersistence::WithSource("regressions"));
    let configuration = ProptestConfig {
        cases,
        source_file: Some(file!()),
        failure_persistence: Some(regressions),
        ..ProptestConfig::default()
    };
    let steps = prop::collection::vec(step(inodes == 0), 1..steps_max);
    let result = TestRunner::new(configuration).run(&steps, |steps| pair.compare(&steps));
    assert!(result.is_ok(), "{}", result.unwrap_err());
}

#[test]
#[ignore = "needs root"]
fn bytes_run_out_as_on_tmpfs() {
    run(60, 0, 80);
}

#[test]
#[ignore = "needs root"]
fn inodes_run_out_as_on_tmpfs() {
    run(60, INODES, 80);
}

#[test]
#[ignore = "needs root"]
fn bytes_run_out_as_on_tmpfs_above_xfs_too() {
    let xfs = Xfs::new();
    run_in(&xfs.path(), 30, 0, 80);
}

#[test]
#[ignore = "long, and needs root"]
fn soak_many_seeds_run_out_as_on_tmpfs() {
    run(2000, 0, 200);
    run(2000, INODES, 200);
}
