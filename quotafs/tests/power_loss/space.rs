//! Tests that a power loss restores each file's allocated space to its durable state.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};

use quotafs::durability::Survives;
use quotafs::{GIB, MIB, QuotaDir};
use rustix::fs::{FallocateFlags, fallocate};

#[test]
fn holes_and_preallocated_space_come_back() {
    let changes: [fn(&File, &std::path::Path); 5] = [
        |_, path| fs::remove_file(path).unwrap(),
        |file, _| file.set_len(0).unwrap(),
        |file, _| file.write_all_at(&[2; 100_000], MIB - 10).unwrap(),
        |file, _| fallocate(file, FallocateFlags::empty(), 2 * MIB, MIB).unwrap(),
        |file, _| fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0, GIB).unwrap(),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let disk = QuotaDir::builder().quota(4 * MIB).power_loss().build().unwrap();
        let path = disk.path().join("sparse");
        let file = File::create(&path).unwrap();
        file.set_len(100 * GIB).unwrap();
        file.write_all_at(b"data", MIB).unwrap();
        fallocate(&file, FallocateFlags::KEEP_SIZE, 100 * GIB, 8192).unwrap();
        disk.sync().unwrap();
        change(&file, &path);
        disk.crash(Survives::Nothing).unwrap();

        let (file, mut data) = (File::open(&path).unwrap(), [9; 6]);
        file.read_exact_at(&mut data, MIB - 1).unwrap();
        assert_eq!((&data, file.metadata().unwrap().size()), (b"\0data\0", 100 * GIB), "change {index}");
        assert_eq!(disk.status().unwrap().mount.used_bytes, 3 * 4096, "change {index}");
    }
}

#[test]
fn a_length_that_survives_without_its_data_takes_no_space() {
    let disk = QuotaDir::builder().quota(MIB).power_loss().build().unwrap();
    for seed in 0..8 {
        let file = File::create(disk.path().join("file")).unwrap();
        disk.sync().unwrap();
        file.set_len(100 * GIB).unwrap();
        disk.crash(Survives::SomeBlocks(seed)).unwrap();
        assert_eq!(disk.status().unwrap().mount.used_bytes, 0);
    }
}
