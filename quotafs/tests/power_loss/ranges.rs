//! A synchronous write and `msync` make their own bytes durable, and no others.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::IoSlice;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use proptest::prelude::*;
use quotafs::QuotaDir;
use quotafs::durability::{Model, Survives};
use rustix::io::{ReadWriteFlags, pwritev2};
use rustix::mm::{MapFlags, MsyncFlags, ProtFlags, mmap, msync, munmap};

const BLOCK: usize = 4096;

/// Creates and syncs a three-block file filled with the byte 1, overwrites it with the byte 2 without syncing, runs
/// `then`, and simulates a power loss. Returns the last byte of each block.
fn survivors(model: Model, then: impl FnOnce(&Path)) -> Vec<u8> {
    let disk = QuotaDir::builder().model(model).build().unwrap();
    let path = disk.path().join("file");
    let file = File::create(&path).unwrap();
    file.write_all_at(&[1; 3 * BLOCK], 0).unwrap();
    disk.sync().unwrap();
    file.write_all_at(&[2; 3 * BLOCK], 0).unwrap();

    then(&path);
    disk.crash(Survives::Nothing).unwrap();
    assert_eq!(disk.verify().unwrap().drifts, []);
    std::fs::read(path).unwrap().chunks(BLOCK).map(|block| *block.last().unwrap()).collect()
}

fn open(path: &Path, is_readable: bool, flags: i32) -> File {
    File::options().read(is_readable).write(true).custom_flags(flags).open(path).unwrap()
}

fn write(file: &File, block: usize, byte: u8) {
    file.write_all_at(&[byte; BLOCK], (block * BLOCK) as u64).unwrap();
}

/// Runs `test` under each durability model, with a readable descriptor (which uses the page cache) and a
/// write-only descriptor (which bypasses it).
fn in_each_mode(test: impl Fn(Model, bool)) {
    for model in [Model::Posix, Model::Ext4] {
        test(model, false);
        test(model, true);
    }
}

#[test]
fn a_synchronous_descriptor_makes_only_its_writes_durable() {
    in_each_mode(|model, is_readable| {
        for flags in [libc::O_DSYNC, libc::O_SYNC] {
            let found = survivors(model, |path| write(&open(path, is_readable, flags), 1, 3));
            assert_eq!(found, [1, 3, 1], "{model}, readable: {is_readable}, flags {flags:o}");
        }
    });
}

#[test]
fn per_write_sync_flags_make_the_write_durable() {
    in_each_mode(|model, is_readable| {
        for flags in [ReadWriteFlags::DSYNC, ReadWriteFlags::SYNC] {
            let found = survivors(model, |path| {
                pwritev2(open(path, is_readable, 0), &[IoSlice::new(&[3; BLOCK])], BLOCK as u64, flags)
                    .unwrap();
            });
            assert_eq!(found, [1, 3, 1], "{model}, readable: {is_readable}, {flags:?}");
        }
    });
}

#[test]
fn a_sync_after_a_synchronous_write_covers_the_file() {
    in_each_mode(|model, is_readable| {
        let found = survivors(model, |path| {
            let file = open(path, is_readable, libc::O_DSYNC);
            write(&file, 1, 3);
            file.sync_data().unwrap();
        });
        assert_eq!(found, [2, 3, 2], "{model}, readable: {is_readable}");
    });
}

#[test]
fn a_synchronous_append_keeps_its_length_but_not_the_unsynced_appends_around_it() {
    in_each_mode(|model, is_readable| {
        for preallocated in [0, 8 * BLOCK as u64] {
            let found = survivors(model, |path| {
                let plain = open(path, false, 0);
                if preallocated > 0 {
                    rustix::fs::fallocate(&plain, rustix::fs::FallocateFlags::KEEP_SIZE, 0, preallocated)
                        .unwrap();
                    plain.sync_all().unwrap();
                }
                write(&plain, 3, 4);
                write(&plain, 5, 6);
                write(&open(path, is_readable, libc::O_DSYNC), 4, 5);
            });
            assert_eq!(found[3..], [0, 5], "{model}, readable: {is_readable}, {preallocated} preallocated");
        }
    });
}

#[test]
fn a_synchronous_write_keeps_an_earlier_change_of_the_length() {
    in_each_mode(|model, is_readable| {
        let emptied =
            survivors(model, |path| write(&open(path, is_readable, libc::O_DSYNC | libc::O_TRUNC), 0, 3));
        assert_eq!(emptied, [3], "{model}, readable: {is_readable}");

        let grown = survivors(model, |path| {
            let file = open(path, is_readable, libc::O_DSYNC);
            file.set_len(4 * BLOCK as u64).unwrap();
            write(&file, 0, 3);
        });
        assert_eq!(grown, [3, 1, 1, 0], "{model}, readable: {is_readable}");
    });
}

#[test]
fn msync_makes_only_its_pages_durable() {
    for model in [Model::Posix, Model::Ext4] {
        for (flags, expected) in [(MsyncFlags::SYNC, [1, 1, 3]), (MsyncFlags::ASYNC, [1, 1, 1])] {
            let found = survivors(model, |path| {
                let file = open(path, true, 0);
                let access = ProtFlags::READ | ProtFlags::WRITE;
                // SAFETY: the kernel chooses an unused address.
                let start = unsafe {
                    mmap(std::ptr::null_mut(), 2 * BLOCK, access, MapFlags::SHARED, &file, BLOCK as u64)
                }
                .unwrap();
                // SAFETY: the mapping is writable and two blocks long.
                unsafe { start.cast::<u8>().write_bytes(3, 2 * BLOCK) };
                // SAFETY: the second block lies within the mapping.
                unsafe { msync(start.wrapping_byte_add(BLOCK), BLOCK, flags) }.unwrap();
                // SAFETY: nothing uses the mapping afterwards.
                unsafe { munmap(start, 2 * BLOCK) }.unwrap();
            });
            assert_eq!(found, expected, "{model}, {flags:?}");
        }
    }
}

#[test]
fn sync_file_range_makes_nothing_durable() {
    let found = survivors(Model::Posix, |path| {
        let file = open(path, true, 0);
        let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        // SAFETY: the call takes only integers.
        assert_eq!(unsafe { libc::sync_file_range(std::os::fd::AsRawFd::as_raw_fd(&file), 0, 0, flags) }, 0);
    });
    assert_eq!(found, [1, 1, 1]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_synchronous_write_survives_every_power_loss(
        steps in prop::collection::vec((0..7_u8, 0..6 * BLOCK, 1..2 * BLOCK), 1..16),
        model in prop_oneof![Just(Model::Posix), Just(Model::Ext4)],
        survives in prop_oneof![Just(Survives::Nothing), any::<u64>().prop_map(Survives::SomeBlocks)],
    ) {
        let disk = QuotaDir::builder().model(model).build().unwrap();
        let path = disk.path().join("file");
        let plain = File::create(&path).unwrap();
        disk.sync().unwrap();

        let mut promised = BTreeMap::new();
        for ((kind, offset, length), byte) in steps.into_iter().zip(1..) {
            let data = vec![byte; length];
            match kind {
                0 => {
                    plain.set_len(offset as u64).unwrap();
                    promised.split_off(&offset);
                }
                1 => plain.sync_data().unwrap(),
                2..=4 => {
                    plain.write_all_at(&data, offset as u64).unwrap();
                    promised.retain(|place, _| !(offset..offset + length).contains(place));
                }
                _ => {
                    open(&path, kind == 5, libc::O_DSYNC).write_all_at(&data, offset as u64).unwrap();
                    promised.extend((offset..).zip(data));
                }
            }
        }

        disk.crash(survives).unwrap();
        let found = std::fs::read(&path).unwrap();
        prop_assert_eq!(promised.into_iter().find(|(place, byte)| found.get(*place) != Some(byte)), None);
        prop_assert_eq!(disk.verify().unwrap().drifts, []);
    }
}
