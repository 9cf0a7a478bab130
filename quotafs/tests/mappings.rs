//! Data that is stored through a shared mapping while the disk has room keeps its space.

use std::ffi::c_void;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Barrier;

use quotafs::fault::{Effect, Rule};
use quotafs::quota::Limits;
use quotafs::sweep::{Fault, Step, Sweep};
use quotafs::{MIB, QuotaDir};
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};

use crate::command_line::daemon::Fixture;

const LENGTH: usize = MIB as usize;

/// A sparse file whose mapping has been filled with ones.
struct Stored {
    file: File,
    address: *mut c_void,
}

impl Stored {
    fn new(path: &Path) -> std::io::Result<Self> {
        let stored = Self::unfilled(path)?;
        stored.fill(1);
        Ok(stored)
    }

    fn unfilled(path: &Path) -> std::io::Result<Self> {
        let file = File::options().read(true).write(true).create_new(true).open(path)?;
        file.set_len(LENGTH as u64)?;
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the kernel chooses an address that nothing else uses.
        let address = unsafe { mmap(std::ptr::null_mut(), LENGTH, access, MapFlags::SHARED, &file, 0) }?;
        Ok(Self { file, address })
    }

    fn fill(&self, byte: u8) {
        // SAFETY: the mapping is writable and has this length.
        unsafe { self.address.cast::<u8>().write_bytes(byte, LENGTH) };
    }

    fn sync(&self) -> std::io::Result<()> {
        // SAFETY: the mapping has this length.
        match unsafe { libc::msync(self.address, LENGTH, libc::MS_SYNC) } {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        }
    }

    #[track_caller]
    fn assert_survives(self, byte: u8) {
        self.sync().unwrap();
        let file = self.file.try_clone().unwrap();
        drop(self);
        fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        let mut data = vec![0; LENGTH];
        file.read_exact_at(&mut data, 0).unwrap();
        assert!(data.iter().all(|found| *found == byte));
    }
}

impl Drop for Stored {
    fn drop(&mut self) {
        // `munmap` would write dirty pages back while it locks the address space, in which the server allocates too.
        let _ = self.sync();
        // SAFETY: nothing uses the mapping afterwards.
        unsafe { munmap(self.address, LENGTH) }.unwrap();
    }
}

fn disk(quota: u64) -> (QuotaDir, Stored) {
    let disk = QuotaDir::builder().quota(quota).build().unwrap();
    let stored = Stored::new(&disk.path().join("mapped")).unwrap();
    (disk, stored)
}

fn fill(disk: &QuotaDir, name: &str) {
    let mut file = File::options().append(true).create(true).open(disk.path().join(name)).unwrap();
    while file.write_all(&vec![2; LENGTH]).is_ok() {}
    assert_eq!(disk.status().unwrap().mount.used_bytes, disk.volume().limits().bytes.unwrap());
}

#[test]
fn mapped_data_survives_calls_that_fill_the_disk() {
    for name in ["other", "mapped"] {
        let (disk, stored) = disk(16 * MIB);
        fill(&disk, name);
        stored.assert_survives(1);
        assert_eq!(disk.verify().unwrap().drifts, []);
    }

    let (disk, stored) = disk(16 * MIB);
    let other = File::create(disk.path().join("other")).unwrap();
    assert_eq!(fallocate(&other, FallocateFlags::empty(), 0, 16 * MIB), Err(rustix::io::Errno::NOSPC));
    fallocate(&other, FallocateFlags::empty(), 0, 15 * MIB).unwrap();
    stored.assert_survives(1);
}

#[test]
fn mapped_data_survives_a_lower_limit_and_a_rule() {
    let changes: [fn(&QuotaDir); 2] = [
        |disk| disk.set_quota(4096).unwrap(),
        |disk| disk.faults().add(Rule::new("full", Effect::Full)).unwrap(),
    ];
    for change in changes {
        let (disk, stored) = disk(16 * MIB);
        change(&disk);
        stored.assert_survives(1);
    }

    let disk = QuotaDir::builder().build().unwrap();
    std::fs::create_dir(disk.path().join("logs")).unwrap();
    let stored = Stored::new(&disk.path().join("logs/mapped")).unwrap();
    disk.set_directory_limits("logs", Some(Limits { bytes: Some(4096), ..Limits::default() })).unwrap();
    stored.assert_survives(1);
}

#[test]
fn the_earlier_of_two_mappings_gets_the_space() {
    let (disk, earlier) = disk(MIB + MIB / 2);
    let later = Stored::new(&disk.path().join("later")).unwrap();
    assert_eq!(later.sync().unwrap_err().raw_os_error(), Some(libc::ENOSPC));
    earlier.assert_survives(1);
}

#[test]
fn an_earlier_store_gets_the_space_whichever_range_was_read_first() {
    const LARGE: usize = 6 * LENGTH;
    let writers = [("other", 1), ("mapped", 1), ("other", 6), ("other", 24), ("mapped", 24)];
    for ((name, threads), syncs) in writers.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let fixture = Fixture::new();
        fixture.mount(&["--quota", "4MiB"]);
        let other = File::create_new(fixture.mountpoint().join("other")).unwrap();
        other.set_len((LENGTH + LARGE) as u64).unwrap();
        other.read_exact_at(&mut [0], LENGTH as u64).unwrap();
        let stored = Stored::new(&fixture.mountpoint().join("mapped")).unwrap();

        let file = if name == "other" { &other } else { &stored.file };
        file.set_len((LENGTH + LARGE) as u64).unwrap();
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the kernel chooses an address that nothing else uses.
        let large =
            unsafe { mmap(std::ptr::null_mut(), LARGE, access, MapFlags::SHARED, file, MIB) }.unwrap();
        // SAFETY: the mapping is writable and has this length, and nothing else refers to it.
        let bytes = unsafe { std::slice::from_raw_parts_mut(large.cast::<u8>(), LARGE) };
        std::thread::scope(|scope| {
            for part in bytes.chunks_mut(LARGE / threads) {
                scope.spawn(|| {
                    part.fill(2);
                    if syncs {
                        // It fails once the disk is full.
                        let _ = file.sync_data();
                    }
                });
            }
        });

        // The result of the sync is left open, because it covers the refused stores to the same file too.
        let _ = stored.sync();
        let written = std::fs::read(fixture.backing().join("mapped")).unwrap();
        let lost = written[..LENGTH].iter().filter(|byte| **byte != 1).count();
        assert_eq!(lost, 0, "{threads} threads stored to {name}, syncs: {syncs}");
        // SAFETY: nothing uses the mapping afterwards.
        unsafe { munmap(large, LARGE) }.unwrap();
    }
}

#[test]
fn an_earlier_store_gets_the_space_from_many_files_with_dropped_pages() {
    for (threads, pages_read) in [(6, 8), (100, 1)] {
        let fixture = Fixture::new();
        fixture.mount(&["--quota", "4MiB"]);
        let barrier = &Barrier::new(threads + 1);
        let stored = std::thread::scope(|scope| {
            for number in 0..threads {
                let path = fixture.mountpoint().join(number.to_string());
                scope.spawn(move || {
                    let later = Stored::unfilled(&path).unwrap();
                    for page in 0..pages_read {
                        later.file.read_exact_at(&mut [0], page * MIB / pages_read).unwrap();
                    }
                    fadvise(&later.file, 0, None, Advice::DontNeed).unwrap();
                    barrier.wait();
                    barrier.wait();
                    later.fill(2);
                });
            }
            barrier.wait();
            let stored = Stored::new(&fixture.mountpoint().join("mapped"));
            barrier.wait();
            stored.unwrap()
        });
        println!("{threads} threads have stored and synced");
        stored.assert_survives(1);
    }
}

#[test]
fn a_mapped_overwrite_survives_on_a_copy_on_write_disk() {
    let disk = QuotaDir::builder().quota(16 * MIB).copy_on_write().build().unwrap();
    let stored = Stored::new(&disk.path().join("mapped")).unwrap();
    stored.sync().unwrap();
    stored.fill(3);
    fill(&disk, "other");
    stored.assert_survives(3);
}

#[test]
fn the_full_disk_of_a_sweep_keeps_mapped_data() {
    let workload = Step::function(|disk| {
        let _stored = Stored::new(&disk.path().join("mapped"))?;
        disk.print("stored")?;
        Ok(std::fs::write(disk.path().join("other"), [2; 9000])?)
    });
    let check = Step::function(|disk| {
        if disk.output()?.is_empty() || std::fs::read(disk.path().join("mapped"))? == vec![1; LENGTH] {
            Ok(())
        } else {
            Err("stored data is missing".into())
        }
    });
    let saved = tempfile::tempdir().unwrap();
    let sweep = Sweep::new(workload, check).faults([Fault::Full, Fault::ShortWrite]).jobs(1);
    let report = sweep.save_to(saved.path()).run().unwrap();
    assert!(report.passed(), "{report}");
}
