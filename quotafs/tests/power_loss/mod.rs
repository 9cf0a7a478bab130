//! Only synced changes survive a power loss.

mod ext4;
mod model;
mod prediction;
mod ranges;
mod real_ext4;
mod space;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Permissions};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use quotafs::QuotaDir;
use quotafs::durability::{Loss, Survives};
use quotafs::fault::{Aftermath, Effect, Only, Operation, Rule, When};

fn disk() -> QuotaDir {
    QuotaDir::builder().power_loss().build().unwrap()
}

fn sync(directory: &Path) {
    File::open(directory).unwrap().sync_all().unwrap();
}

/// Maps every path below `directory` to the file's contents, or to `None` for a directory.
fn tree(directory: &Path) -> BTreeMap<String, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.file_type().unwrap().is_dir() {
            found.extend(
                tree(&entry.path()).into_iter().map(|(inner, data)| (format!("{name}/{inner}"), data)),
            );
            found.insert(name, None);
        } else {
            found.insert(name, Some(std::fs::read(entry.path()).unwrap()));
        }
    }
    found
}

#[test]
fn what_was_written_after_the_last_sync_is_gone() {
    let disk = disk();
    let path = disk.path().join("file");
    let file = File::create(&path).unwrap();
    file.write_all_at(&[1; 10_000], 0).unwrap();
    file.sync_data().unwrap();
    sync(disk.path());
    file.write_all_at(&[2; 3000], 5000).unwrap();
    file.write_all_at(&[2; 9000], 10_000).unwrap();
    file.set_len(100).unwrap();
    file.write_all_at(&[3; 50], 200).unwrap();

    let lost = disk.crash(Survives::Nothing).unwrap();
    assert_eq!(lost.files.len(), 1);
    assert_eq!(std::fs::read(&path).unwrap(), [1; 10_000]);
    assert!(file.write_all_at(&[4], 0).is_err(), "a descriptor does not outlive its machine");
    assert_eq!(disk.crash(Survives::Nothing).unwrap(), Loss::default());
    assert_eq!(disk.verify().unwrap().drifts, []);
}

#[test]
fn names_are_durable_when_their_directory_is_synced() {
    let disk = disk();
    let path = |name: &str| disk.path().join(name);
    std::fs::create_dir_all(path("old/inner")).unwrap();
    for (name, data) in [("old/inner/deep", "deep"), ("kept", "kept"), ("moved", "moved"), ("over", "over")] {
        std::fs::write(path(name), data).unwrap();
        File::open(path(name)).unwrap().sync_all().unwrap();
    }
    for directory in ["", "old", "old/inner"] {
        sync(&path(directory));
    }
    let before = tree(disk.path());

    std::fs::remove_dir_all(path("old")).unwrap();
    std::fs::create_dir(path("new")).unwrap();
    std::fs::rename(path("moved"), path("new/moved")).unwrap();
    std::fs::rename(path("kept"), path("over")).unwrap();
    std::fs::write(path("fresh"), "fresh").unwrap();
    File::open(path("fresh")).unwrap().sync_all().unwrap();

    disk.crash(Survives::Nothing).unwrap();
    assert_eq!(tree(disk.path()), before);
    assert_eq!(disk.verify().unwrap().drifts, []);
    std::fs::write(path("fresh"), "again").unwrap();
}

#[test]
fn links_of_every_kind_come_back() {
    let disk = disk();
    let path = |name: &str| disk.path().join(name);
    std::fs::write(path("first"), "data").unwrap();
    std::fs::hard_link(path("first"), path("second")).unwrap();
    symlink("first", path("current")).unwrap();
    File::open(path("first")).unwrap().sync_all().unwrap();
    sync(disk.path());
    std::fs::remove_file(path("first")).unwrap();
    std::fs::remove_file(path("second")).unwrap();
    symlink("elsewhere", path("next")).unwrap();
    std::fs::rename(path("next"), path("current")).unwrap();

    disk.crash(Survives::Nothing).unwrap();
    assert_eq!(std::fs::read_link(path("current")).unwrap(), Path::new("first"));
    assert_eq!(std::fs::read(path("current")).unwrap(), b"data");
    assert_eq!(
        std::fs::metadata(path("first")).unwrap().ino(),
        std::fs::metadata(path("second")).unwrap().ino()
    );
    assert_eq!(disk.verify().unwrap().drifts, []);
}

#[test]
fn a_file_moved_into_a_new_directory_survives_at_its_old_or_new_path() {
    for is_parent_synced in [false, true] {
        let disk = disk();
        let path = |name: &str| disk.path().join(name);
        std::fs::write(path("file"), "data").unwrap();
        File::open(path("file")).unwrap().sync_all().unwrap();
        sync(disk.path());
        std::fs::create_dir(path("new")).unwrap();
        std::fs::rename(path("file"), path("new/file")).unwrap();
        sync(&path("new"));
        if is_parent_synced {
            sync(disk.path());
        }
        disk.crash(Survives::Nothing).unwrap();
        let found = if is_parent_synced { "new/file" } else { "file" };
        assert_eq!(tree(disk.path()).get(found), Some(&Some(b"data".to_vec())));
    }
}

/// The group, mode, mtime and one extended attribute.
fn attributes(path: &Path) -> (u32, u32, i64, i64, Option<Vec<u8>>) {
    let found = std::fs::metadata(path).unwrap();
    let mut value = [0; 10];
    let length = rustix::fs::getxattr(path, "user.colour", &mut value[..]);
    let colour = length.ok().map(|length| value[..length].to_vec());
    (found.gid(), found.mode(), found.mtime(), found.mtime_nsec(), colour)
}

#[test]
fn attributes_are_as_they_were_synced() {
    let disk = disk();
    let (file, directory) = (disk.path().join("file"), disk.path().join("directory"));
    std::fs::write(&file, "data").unwrap();
    std::fs::create_dir(&directory).unwrap();
    let colour = |path: &Path, colour: &str| {
        rustix::fs::setxattr(path, "user.colour", colour.as_bytes(), rustix::fs::XattrFlags::empty())
            .unwrap();
    };
    colour(&file, "red");
    [&file, &directory, disk.path()].into_iter().for_each(sync);
    let durable = || [&file, &directory, disk.path()].map(attributes);
    let before = durable();

    std::fs::set_permissions(&file, Permissions::from_mode(0o4711)).unwrap();
    std::fs::set_permissions(&directory, Permissions::from_mode(0o700)).unwrap();
    colour(&file, "blue");
    colour(&directory, "green");
    std::fs::write(&file, "new").unwrap();
    std::fs::write(directory.join("inside"), "").unwrap();
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(&file, None, Some(7)).unwrap();
    }
    std::fs::remove_file(&file).unwrap();
    assert_eq!(disk.crash(Survives::Nothing).unwrap().attributes.len(), 2);
    assert_eq!(durable(), before);

    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    File::open(&file).unwrap().sync_all().unwrap();
    disk.crash(Survives::Nothing).unwrap();
    assert_eq!(attributes(&file).1 & 0o777, 0o600);
}

#[test]
fn some_blocks_survive_as_the_seed_decides() {
    let survived = |seed: u64| {
        let disk = disk();
        let file = File::create(disk.path().join("file")).unwrap();
        file.write_all_at(&[1; 16 * 4096], 0).unwrap();
        file.sync_all().unwrap();
        sync(disk.path());
        file.write_all_at(&[2; 16 * 4096], 0).unwrap();
        disk.crash(Survives::SomeBlocks(seed)).unwrap();
        let data = std::fs::read(disk.path().join("file")).unwrap();
        assert!(data.chunks(4096).all(|block| block.iter().all(|byte| *byte == block[0])));
        data.chunks(4096).map(|block| block[0]).collect::<Vec<_>>()
    };
    let blocks = survived(1);
    assert!(blocks.contains(&1) && blocks.contains(&2));
    assert_eq!(blocks, survived(1));
    assert_ne!(blocks, survived(2));
}

#[test]
fn names_survive_in_their_order_though_data_does_not() {
    let mut found = BTreeSet::new();
    for seed in 0..12 {
        let disk = disk();
        let path = |name: &str| disk.path().join(name);
        std::fs::write(path("settings"), "old").unwrap();
        File::open(path("settings")).unwrap().sync_all().unwrap();
        sync(disk.path());
        std::fs::create_dir(path("directory")).unwrap();
        std::fs::write(path("directory/new"), "new").unwrap();
        std::fs::rename(path("directory/new"), path("settings")).unwrap();
        disk.crash(Survives::SomeBlocks(seed)).unwrap();
        let settings = String::from_utf8(std::fs::read(path("settings")).unwrap()).unwrap();
        found.insert((path("directory").exists(), settings));
    }
    let state = |has_directory, settings: &str| (has_directory, settings.to_owned());
    assert!(found.contains(&state(true, "")), "a rename overtakes the data: {found:?}");
    let possible =
        [state(false, "old"), state(true, "old"), state(true, ""), state(true, "new"), state(true, "\0\0\0")];
    assert!(found.is_subset(&possible.into()), "{found:?}");
}

#[test]
fn a_rule_triggers_a_power_loss_at_the_matching_call() {
    for (survives, when, kept) in [
        (Survives::Everything, When::Before, 4),
        (Survives::Everything, When::After, 5),
        (Survives::Nothing, When::After, 2),
    ] {
        let disk = disk();
        let path = disk.path().join("file");
        let file = File::create(&path).unwrap();
        sync(disk.path());

        let only = Only { nth: Some(5), ..Only::default() };
        let rule = Rule {
            when,
            ..Rule::new("power", Effect::PowerLoss(survives)).on([Operation::Write]).only(only)
        };
        disk.faults().add(rule).unwrap();

        for turn in 0..10 {
            assert_eq!(file.write_all_at(&[1; 100], turn * 100).is_ok(), turn < 4, "{turn}");
            if turn == 1 {
                file.sync_data().unwrap();
            }
        }

        assert_eq!(std::fs::read(&path).unwrap(), vec![1; kept * 100], "{survives:?} {when:?}");
        std::fs::write(&path, "after the reboot").unwrap();
    }
}

#[test]
fn a_disk_that_lies_about_syncs_keeps_nothing() {
    let disk = disk();
    let path = |name: &str| disk.path().join(name);
    for name in ["file", "old"] {
        std::fs::write(path(name), "durable").unwrap();
        File::open(path(name)).unwrap().sync_all().unwrap();
    }
    sync(disk.path());
    let lie = Rule::new("lie", Effect::NotDurable);
    disk.faults().add(lie.clone().on([Operation::Fsync]).at("file")).unwrap();
    std::fs::write(path("file"), "written").unwrap();
    File::open(path("file")).unwrap().sync_all().unwrap();
    disk.faults().add(lie.on([Operation::Rename])).unwrap();
    std::fs::rename(path("old"), path("new")).unwrap();
    std::fs::write(path("other"), "").unwrap();
    sync(disk.path());
    disk.faults().clear();
    sync(disk.path());
    disk.crash(Survives::Nothing).unwrap();
    assert_eq!(tree(disk.path()).into_keys().collect::<Vec<_>>(), ["file", "old", "other"]);
    assert_eq!(std::fs::read(path("file")).unwrap(), b"durable");
}

#[test]
fn deleted_temporary_files_are_no_longer_tracked() {
    let disk = disk();
    // Under `cargo test`, other tests open files in this process too.
    let open_files = || {
        let paths =
            std::fs::read_dir("/proc/self/fd").unwrap().flatten().flat_map(|it| it.path().read_link());
        paths.filter(|path| path.starts_with(disk.path().parent().unwrap())).count()
    };
    let before = open_files();
    assert!(before > 0, "the backing directory is open");
    for number in 0..1000 {
        let path = disk.path().join(number.to_string());
        std::fs::write(&path, "temporary").unwrap();
        std::fs::remove_file(path).unwrap();
    }
    assert!(open_files() < before + 600, "{} are open, {before} were before", open_files());
}

#[test]
fn a_power_loss_requires_durability_tracking() {
    let disk = QuotaDir::builder().build().unwrap();
    std::fs::write(disk.path().join("file"), "data").unwrap();
    assert!(disk.crash(Survives::Nothing).unwrap_err().to_string().contains("durability tracking is off"));
    let refused = disk.faults().add(Rule::new("power", Effect::PowerLoss(Survives::Nothing))).unwrap_err();
    assert!(refused.to_string().contains("durability tracking is off"));
    assert_eq!(std::fs::read(disk.path().join("file")).unwrap(), b"data");
}

#[test]
fn a_failed_sync_leaves_data_dirty_clean_or_dropped() {
    // `read` is the expected content after the failed sync. `kept` is the expected content after a later
    // successful sync and a power loss.
    for (aftermath, read, kept) in
        [(Aftermath::Dirty, 2, 2), (Aftermath::Clean, 2, 1), (Aftermath::Dropped, 1, 1)]
    {
        let disk = disk();
        let path = disk.path().join("file");
        let file = File::create(&path).unwrap();
        file.write_all_at(&[1; 5000], 0).unwrap();
        file.sync_all().unwrap();
        sync(disk.path());
        file.write_all_at(&[2; 5000], 0).unwrap();
        disk.faults().add(Rule::new("sync", Effect::FailedSync(aftermath))).unwrap();
        assert_eq!(file.sync_all().unwrap_err().raw_os_error(), Some(libc::EIO));
        disk.faults().clear();
        assert_eq!(std::fs::read(&path).unwrap(), [read; 5000], "{aftermath:?}");
        file.sync_all().unwrap();
        assert_eq!(disk.verify().unwrap().drifts, []);
        disk.crash(Survives::Nothing).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), [kept; 5000], "{aftermath:?}");
    }
}
