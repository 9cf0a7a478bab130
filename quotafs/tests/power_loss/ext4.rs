//! Tests which changes survive a power loss under the ext4 durability model.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use quotafs::QuotaDir;
use quotafs::durability::{Model, Survives};

use super::{sync, tree};

/// A disk with the durable files `a` and `b`.
fn disk() -> QuotaDir {
    let disk = QuotaDir::builder().model(Model::Ext4).build().unwrap();
    ["a", "b"].into_iter().for_each(|name| fs::write(disk.path().join(name), "old").unwrap());
    disk.sync().unwrap();
    disk
}

fn after_crash(disk: &QuotaDir) -> String {
    disk.crash(Survives::Nothing).unwrap();
    let entry = |(name, data): (String, Option<Vec<u8>>)| {
        format!("{name}={}", data.unwrap_or_default().escape_ascii())
    };
    tree(disk.path()).into_iter().map(entry).collect::<Vec<_>>().join(" ")
}

#[test]
fn on_ext4_a_sync_commits_all_earlier_names_but_no_other_data() {
    let disk = disk();
    let path = |name: &str| disk.path().join(name);
    fs::remove_file(path("a")).unwrap();
    fs::write(path("c"), "unsynced").unwrap();
    fs::create_dir(path("d")).unwrap();
    fs::write(path("d/e"), "new").unwrap();
    sync(&path("d/e"));
    fs::remove_file(path("b")).unwrap();
    assert_eq!(after_crash(&disk), "b=old c= d= d/e=new");
}

#[test]
fn on_ext4_a_sync_without_changed_metadata_commits_nothing() {
    let disk = disk();
    fs::write(disk.path().join("c"), "").unwrap();
    sync(&disk.path().join("a"));
    let file = File::options().write(true).open(disk.path().join("b")).unwrap();
    file.write_all_at(b"new", 0).unwrap();
    file.sync_data().unwrap();
    assert_eq!(after_crash(&disk), "a=old b=new");
}

#[test]
fn on_ext4_a_replacement_is_committed_with_its_data() {
    let disk = disk();
    let path = |name: &str| disk.path().join(name);
    for target in ["a", "c"] {
        fs::write(path("tmp"), "new").unwrap();
        fs::rename(path("tmp"), path(target)).unwrap();
    }
    fs::write(path("b"), "new").unwrap();
    sync(disk.path());
    assert_eq!(after_crash(&disk), "a=new b=new c=");
}

#[test]
fn on_ext4_a_truncation_is_committed_before_the_data_of_an_open_file() {
    let disk = disk();
    let file = File::create(disk.path().join("a")).unwrap();
    file.write_all_at(b"new", 0).unwrap();
    sync(disk.path());
    fs::write(disk.path().join("b"), "new").unwrap();
    assert_eq!(after_crash(&disk), "a= b=old");
}

#[test]
fn on_ext4_a_prefix_of_appended_data_survives() {
    let disk = disk();
    let lengths = (0..24).map(|seed| {
        let path = disk.path().join(format!("log-{seed}"));
        let file = File::create(&path).unwrap();
        sync(disk.path());
        file.write_all_at(&[1; 40_000], 0).unwrap();
        disk.crash(Survives::SomeBlocks(seed)).unwrap();
        let data = fs::read(path).unwrap();
        assert!(!data.contains(&0));
        data.len()
    });
    assert!(lengths.collect::<std::collections::BTreeSet<_>>().len() > 1);
}
