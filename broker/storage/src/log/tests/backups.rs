//! A backup that is made of hard links keeps its records, whatever happens to the log.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use proptest::prelude::*;

use super::model::{Model, Step, step};
use super::reclamation::BUDGET;
use super::*;

/// The links to a log's segments, each with the bytes that it had at first.
struct Backup {
    _dir: TempDir,
    segments: Vec<(PathBuf, Vec<u8>)>,
}

impl Backup {
    fn of(log: &Log) -> Self {
        let dir = in_memory();
        let mut segments = Vec::new();
        for name in io::list(log.folder()).unwrap() {
            let link = dir.path().join(&name);
            std::fs::hard_link(log.folder().join(&name), &link).unwrap();
            if name.ends_with(".log") {
                segments.push((link.clone(), std::fs::read(link).unwrap()));
            }
        }
        Self { _dir: dir, segments }
    }

    fn assert_whole(&self) {
        for (link, bytes) in &self.segments {
            assert!(std::fs::read(link).unwrap().starts_with(bytes), "{} has lost records", link.display());
        }
    }
}

#[test]
fn a_log_that_is_emptied_leaves_the_links_to_its_active_segment_alone() {
    for offset in [0, 10, 11, 20].map(Offset) {
        let dir = in_memory();
        let mut log = create(&dir, LogConfig::default());
        log.truncate_fully_and_start_at(Offset(10), NOW_MS).unwrap();
        append(&mut log, &["old"]);
        let backup = Backup::of(&log);
        log.truncate_fully_and_start_at(offset, NOW_MS).unwrap();
        append(&mut log, &["new"]);
        backup.assert_whole();
        assert_eq!(records(&reopen(log, false), offset.0), [format!("{offset}=new")]);
    }
}

#[test]
fn a_linked_segment_is_not_split_for_a_repair() {
    let run = AtomicBool::new(false);
    let dir = in_memory();
    let mut log = create(&dir, LogConfig::default());
    for value in ["a", "b", "c"] {
        append(&mut log, &[value]);
    }
    log.roll(NOW_MS).unwrap();
    let mut begun = log.plan_split_behind_hole(Offset(0), Offset(1));
    assert!(begun.prepare(BUDGET, &run).unwrap());
    let piece = begun.next(u64::MAX, &run).unwrap().unwrap();

    let backup = Backup::of(&log);
    assert!(!log.install_piece(piece, NOW_MS).unwrap());
    assert!(!log.plan_split_behind_hole(Offset(0), Offset(1)).prepare(BUDGET, &run).unwrap());
    backup.assert_whole();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn links_keep_the_committed_records(
        rounds in proptest::collection::vec(proptest::collection::vec(step(), 1..20), 2..5),
    ) {
        let mut model = Model::new();
        let mut backups = Vec::new();
        for steps in &rounds {
            for step in steps.iter().chain([&Step::Acknowledge]) {
                model.take(step).unwrap();
                model.check();
            }
            backups.iter().for_each(Backup::assert_whole);
            backups.push(Backup::of(model.log.as_ref().unwrap()));
        }
    }
}
