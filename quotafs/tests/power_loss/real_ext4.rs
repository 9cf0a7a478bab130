//! Compares the ext4 model with ext4 on a loop device.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quotafs::QuotaDir;
use quotafs::durability::{Model, Survives};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::mount::{UnmountFlags, unmount};

use super::sync;
use crate::full_like_tmpfs::run_command;

const BLOCK: usize = 4096;

struct Ext4(tempfile::TempDir);

impl Ext4 {
    fn new() -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        let image = this.0.path().join("image");
        File::create(&image).unwrap().set_len(32 << 20).unwrap();
        run_command(Command::new("mkfs.ext4").args(["-q", "-b", "4096", "-O", "^fast_commit"]).arg(image));
        fs::create_dir(this.path()).unwrap();
        this.mount();
        this
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("mount")
    }

    fn mount(&self) {
        run_command(Command::new("mount").args(["-o", "loop", "image", "mount"]).current_dir(self.0.path()));
    }

    /// Commits the journal, stops the filesystem without writing its data, and mounts it again.
    fn commit_and_crash(&self) {
        const EXT4_IOC_SHUTDOWN: u32 = 0x8004_587d;
        const EXT4_GOING_FLAGS_LOGFLUSH: u32 = 1;
        let root = File::open(self.path()).unwrap();
        // SAFETY: the ioctl reads one `u32`.
        let result =
            unsafe { libc::ioctl(root.as_raw_fd(), EXT4_IOC_SHUTDOWN as _, &EXT4_GOING_FLAGS_LOGFLUSH) };
        assert_eq!(result, 0);
        drop(root);
        unmount(self.path(), UnmountFlags::empty()).unwrap();
        self.mount();
    }
}

impl Drop for Ext4 {
    fn drop(&mut self) {
        let _ = unmount(self.path(), UnmountFlags::DETACH);
    }
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Resize(u64),
    Allocate(FallocateFlags, u64),
}

/// Changes to one durable file: `steps`, a write, a close, and possibly a rename over another file.
#[derive(Debug)]
struct Case {
    length: usize,
    steps: &'static [Step],
    offset: usize,
    bytes: usize,
    is_renamed: bool,
}

fn cases() -> Vec<Case> {
    const STEPS: [&[Step]; 7] = [
        &[],
        &[Step::Resize(0)],
        &[Step::Resize(9000)],
        &[Step::Allocate(FallocateFlags::empty(), 9000)],
        &[Step::Allocate(FallocateFlags::KEEP_SIZE, 9000)],
        &[Step::Resize(0), Step::Allocate(FallocateFlags::empty(), 9000)],
        &[Step::Resize(0), Step::Allocate(FallocateFlags::KEEP_SIZE, 9000)],
    ];
    let mut cases = Vec::new();
    for length in [0, 100, BLOCK] {
        for steps in STEPS {
            for (offset, bytes) in [(0, 50), (length, 50), (length, BLOCK)] {
                cases.extend([false, true].map(|is_renamed| Case {
                    length,
                    steps,
                    offset,
                    bytes,
                    is_renamed,
                }));
            }
        }
    }
    cases
}

/// Runs all cases in `root`, and returns their files.
fn run(root: &Path, cases: &[Case], sync_all: impl Fn()) -> Vec<PathBuf> {
    let path = |index: usize, is_target: bool| root.join(format!("{index}-{is_target}"));
    for (index, case) in cases.iter().enumerate() {
        fs::write(path(index, false), vec![1; case.length]).unwrap();
        fs::write(path(index, true), "").unwrap();
    }
    sync_all();

    for (index, case) in cases.iter().enumerate() {
        let file = File::options().write(true).open(path(index, false)).unwrap();
        for step in case.steps {
            match *step {
                Step::Resize(length) => file.set_len(length).unwrap(),
                Step::Allocate(flags, length) => fallocate(&file, flags, 0, length).unwrap(),
            }
        }
        file.write_all_at(&vec![2; case.bytes], case.offset as u64).unwrap();
        drop(file);
        if case.is_renamed {
            fs::rename(path(index, false), path(index, true)).unwrap();
        }
    }
    cases.iter().enumerate().map(|(index, case)| path(index, case.is_renamed)).collect()
}

fn read_all(paths: &[PathBuf]) -> Vec<Vec<u8>> {
    paths.iter().map(|path| fs::read(path).unwrap()).collect()
}

#[test]
#[ignore = "needs root"]
fn what_ext4_leaves_after_a_commit_is_a_state_of_the_model() {
    let cases = cases();
    let ext4 = Ext4::new();
    let paths = run(&ext4.path(), &cases, || rustix::fs::syncfs(File::open(ext4.path()).unwrap()).unwrap());
    sync(&ext4.path());
    ext4.commit_and_crash();
    let real = read_all(&paths);

    let disk = QuotaDir::builder().model(Model::Ext4).build().unwrap();
    let paths = run(disk.path(), &cases, || disk.sync().unwrap());
    sync(disk.path());
    let written = read_all(&paths);
    disk.crash(Survives::Nothing).unwrap();
    let durable = read_all(&paths);

    // The kernel may have written any block back by itself.
    let is_possible = |index: usize| {
        let (real, durable, written) = (&real[index], &durable[index], &written[index]);
        let has_known_blocks = real.chunks(BLOCK).enumerate().all(|(block, data)| {
            let range = block * BLOCK..block * BLOCK + data.len();
            [durable, written].iter().any(|state| state.get(range.clone()) == Some(data))
        });
        has_known_blocks && real.len() >= durable.len()
    };
    let impossible: Vec<_> = (0..cases.len())
        .filter(|index| !is_possible(*index))
        .map(|index| {
            format!("{:?}: {} bytes, {} durable", cases[index], real[index].len(), durable[index].len())
        })
        .collect();
    assert!(impossible.is_empty(), "{}", impossible.join("\n"));
}
