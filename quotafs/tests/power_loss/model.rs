//! Compares power losses with a reference model of what was synced.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt};

use proptest::prelude::*;
use quotafs::QuotaDir;
use quotafs::durability::Survives;

use super::{disk, sync, tree};

#[derive(Debug, Clone)]
enum Step {
    Write(usize, u64, u8),
    Resize(usize, u64),
    Sync(usize),
    SyncDirectory,
    Remove(usize),
    Rename(usize, usize),
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let name = || 0..4_usize;
    prop_oneof![
        6 => (name(), 0..5_u64, 1..255_u8).prop_map(|(name, place, byte)| Step::Write(name, place * 3000, byte)),
        2 => (name(), 0..16_000_u64).prop_map(|(name, size)| Step::Resize(name, size)),
        3 => name().prop_map(Step::Sync),
        2 => Just(Step::SyncDirectory),
        2 => name().prop_map(Step::Remove),
        2 => (name(), name()).prop_map(|(from, to)| Step::Rename(from, to)),
        1 => Just(Step::Crash),
    ]
}

/// A file's data now, and when it was last synced.
#[derive(Debug, Clone, Default)]
struct Content {
    now: Vec<u8>,
    durable: Vec<u8>,
    /// The inode number that the file had when it was first seen.
    number: Option<u64>,
}

/// A reference model of one directory. `now` holds its current entries and `durable` its synced entries, each mapping
/// a file name to an index in `files`.
#[derive(Debug, Default)]
struct Model {
    files: Vec<Content>,
    now: BTreeMap<usize, usize>,
    durable: BTreeMap<usize, usize>,
}

impl Model {
    fn file(&mut self, name: usize) -> &mut Content {
        let new = self.files.len();
        let number = *self.now.entry(name).or_insert(new);
        if number == new {
            self.files.push(Content::default());
        }
        &mut self.files[number]
    }

    fn crash(&mut self) {
        self.now = self.durable.clone();
        self.files.iter_mut().for_each(|file| file.now = file.durable.clone());
    }
}

fn run(disk: &QuotaDir, model: &mut Model, step: &Step) {
    let path = |name: usize| disk.path().join(name.to_string());
    let open =
        |name: usize| File::options().create(true).truncate(false).write(true).open(path(name)).unwrap();
    match *step {
        Step::Write(name, offset, byte) => {
            open(name).write_all_at(&[byte; 4000], offset).unwrap();
            let data = &mut model.file(name).now;
            let end = offset as usize + 4000;
            data.resize(data.len().max(end), 0);
            data[offset as usize..end].fill(byte);
        }
        Step::Resize(name, size) => {
            open(name).set_len(size).unwrap();
            model.file(name).now.resize(size as usize, 0);
        }
        Step::Sync(name) => {
            open(name).sync_all().unwrap();
            let file = model.file(name);
            file.durable = file.now.clone();
        }
        Step::SyncDirectory => {
            sync(disk.path());
            model.durable = model.now.clone();
        }
        Step::Remove(name) => {
            assert_eq!(std::fs::remove_file(path(name)).is_ok(), model.now.remove(&name).is_some());
        }
        Step::Rename(from, to) => {
            let moved = model.now.get(&from).copied();
            assert_eq!(std::fs::rename(path(from), path(to)).is_ok(), moved.is_some());
            if let Some(moved) = moved {
                model.now.remove(&from);
                model.now.insert(to, moved);
            }
        }
        Step::Crash => {
            disk.crash(Survives::Nothing).unwrap();
            model.crash();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 15, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_crash_brings_back_exactly_what_was_synced(steps in prop::collection::vec(step(), 1..40)) {
        let (disk, mut model) = (disk(), Model::default());
        for step in steps.iter().chain([&Step::Crash]) {
            run(&disk, &mut model, step);
            let names = model.now.iter();
            let expected: BTreeMap<_, _> =
                names.map(|(name, number)| (name.to_string(), Some(model.files[*number].now.clone()))).collect();
            prop_assert_eq!(tree(disk.path()), expected, "after {:?}", step);

            let mut numbers = BTreeSet::new();
            for entry in std::fs::read_dir(disk.path()).unwrap().map(Result::unwrap) {
                let number = entry.metadata().unwrap().ino();
                let file = model.file(entry.file_name().to_str().unwrap().parse().unwrap());
                prop_assert_eq!(*file.number.get_or_insert(number), number, "after {:?}", step);
                prop_assert!(entry.ino() == number && numbers.insert(number), "after {:?}", step);
            }
        }
        prop_assert_eq!(disk.verify().unwrap().drifts, []);
    }
}
