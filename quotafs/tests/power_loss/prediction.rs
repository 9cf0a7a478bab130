//! Tests that a dry run predicts exactly what a crash changes, for every durability model and every setting of which
//! unsynced changes survive.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use quotafs::QuotaDir;
use quotafs::durability::{Loss, Model, Survives};
use quotafs::fault::{Aftermath, Effect, Rule};
use rustix::fs::{FallocateFlags, fallocate};

const NAMES: [&str; 5] = ["a", "b", "d", "d/a", "e"];

#[derive(Debug, Clone)]
enum Step {
    Write(u64, u8),
    Resize(u64),
    Allocate(FallocateFlags, u64),
    Chmod(u32),
    Sync,
    FailSync,
    SyncRoot,
    Mkdir,
    Remove,
    Rename(&'static str),
}

fn step() -> impl Strategy<Value = (&'static str, Step)> {
    let name = || prop::sample::select(&NAMES[..]);
    let keep = FallocateFlags::KEEP_SIZE;
    let flags = prop::sample::select(vec![FallocateFlags::empty(), keep, keep | FallocateFlags::PUNCH_HOLE]);
    let step = prop_oneof![
        8 => (0..20_000_u64, 0..3_u8).prop_map(|(offset, byte)| Step::Write(offset, byte)),
        3 => prop_oneof![Just(0), 0..30_000_u64].prop_map(Step::Resize),
        2 => (flags, 0..20_000_u64).prop_map(|(flags, offset)| Step::Allocate(flags, offset)),
        1 => (0o700..0o710_u32).prop_map(Step::Chmod),
        4 => Just(Step::Sync),
        1 => Just(Step::FailSync),
        2 => Just(Step::SyncRoot),
        1 => Just(Step::Mkdir),
        2 => Just(Step::Remove),
        2 => name().prop_map(Step::Rename),
    ];
    (name(), step)
}

fn apply(disk: &QuotaDir, name: &str, step: &Step) -> std::io::Result<()> {
    let path = disk.path().join(name);
    let open = || File::options().create(true).truncate(false).write(true).open(&path);
    match *step {
        Step::Write(offset, byte) => open()?.write_all_at(&[byte; 5000], offset),
        Step::Resize(size) => open()?.set_len(size),
        Step::Allocate(flags, offset) => Ok(fallocate(open()?, flags, offset, 9000)?),
        Step::Chmod(mode) => std::fs::set_permissions(&path, Permissions::from_mode(mode)),
        Step::Sync => File::open(&path)?.sync_all(),
        Step::FailSync => {
            disk.faults().add(Rule::new("sync", Effect::FailedSync(Aftermath::Clean))).unwrap();
            let synced = File::open(&path).and_then(|file| file.sync_all());
            disk.faults().clear();
            synced
        }
        Step::SyncRoot => File::open(disk.path())?.sync_all(),
        Step::Mkdir => std::fs::create_dir(&path),
        Step::Remove => std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir(&path)),
        Step::Rename(to) => std::fs::rename(&path, disk.path().join(to)),
    }
}

/// Maps each path to its backing inode number, mode and contents.
type State = BTreeMap<PathBuf, (u64, u32, Vec<u8>)>;

/// Collects the state of every file below `directory`. The files are kept in `open` to prevent inode number reuse.
fn state(disk: &QuotaDir, directory: &Path, found: &mut State, open: &mut Vec<File>) {
    for entry in std::fs::read_dir(disk.path().join(directory)).unwrap() {
        let path = directory.join(entry.unwrap().file_name());
        let backing = File::open(disk.volume().root().join(&path)).unwrap();
        let metadata = backing.metadata().unwrap();
        open.push(backing);
        let content =
            if metadata.is_dir() { Vec::new() } else { std::fs::read(disk.path().join(&path)).unwrap() };
        found.insert(path.clone(), (metadata.ino(), metadata.mode(), content));
        if metadata.is_dir() {
            state(disk, &path, found, open);
        }
    }
}

fn check(before: &State, after: &State, loss: &Loss) -> Result<(), TestCaseError> {
    for path in before.keys().chain(after.keys()).chain(&loss.names) {
        let (old, new) = (before.get(path), after.get(path));
        if path.ancestors().skip(1).any(|parent| loss.names.iter().any(|name| name == parent)) {
            continue;
        }
        let is_replaced = old.map(|file| file.0) != new.map(|file| file.0);
        prop_assert_eq!(loss.names.contains(path), is_replaced, "the name {:?}", path);
    }

    // Compare each file's actual changes with the reported loss. The report lists a deleted file under its last name,
    // which another file may have taken. If a path's name changes in the crash (`is_shared`), the report may
    // therefore list it even though the file now at that path is unchanged.
    for (path, old) in before {
        let Some(new) = after.values().find(|new| new.0 == old.0) else { continue };
        let is_shared = path.ancestors().any(|path| loss.names.iter().any(|name| name == path));
        let changed = old.2.iter().zip(&new.2).filter(|(old, new)| old != new).count()
            + old.2.len().abs_diff(new.2.len());
        let listed: Vec<_> =
            loss.files.iter().filter(|file| file.0 == *path).map(|file| file.1 as usize).collect();
        let is_exact = if changed == 0 { listed.is_empty() || is_shared } else { listed.contains(&changed) };
        prop_assert!(is_exact, "{} bytes of {:?} changed, but {:?} are listed", changed, path, listed);
        prop_assert!(
            loss.attributes.contains(path) == (old.1 != new.1) || is_shared && old.1 == new.1,
            "{:?}",
            path
        );
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_dry_run_predicts_exactly_what_a_crash_changes(
        steps in prop::collection::vec(step(), 1..40),
        model in prop::sample::select(vec![Model::Posix, Model::Ext4]),
        survives in prop_oneof![
            2 => Just(Survives::Nothing),
            1 => Just(Survives::Everything),
            4 => any::<u64>().prop_map(Survives::SomeBlocks),
        ],
    ) {
        let disk = QuotaDir::builder().model(model).build().unwrap();
        for (name, step) in &steps {
            // Ignore errors: a random step may be invalid for its file, and then changes nothing.
            let _ = apply(&disk, name, step);
        }
        let (mut before, mut after, mut open) = Default::default();
        let predicted = disk.volume().predict_crash(survives).unwrap();
        state(&disk, Path::new(""), &mut before, &mut open);
        prop_assert_eq!(&disk.crash(survives).unwrap(), &predicted);
        state(&disk, Path::new(""), &mut after, &mut open);
        check(&before, &after, &predicted)?;
        prop_assert_eq!(disk.volume().unsynced().unwrap(), Loss::default());
    }
}
