//! A small, valid log directory for the storage fuzz targets. Each run replaces one of its files with the fuzzer's
//! input.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use storage::log::offline::{CheckReport, dump};
use storage::log::{LastStop, Log, Offsets};
use storage::{FileError, LogConfig, MetaProperties, Origin};
use wire::batch::Batches;
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};

use super::batches::{self, NOW_MS};

/// The end offset of the log `t-0`. Its second segment starts at offset 7.
pub(super) const END: i64 = 14;

/// The content of each file, by its path in the directory.
static FILES: LazyLock<BTreeMap<String, Vec<u8>>> = LazyLock::new(|| {
    let scratch = super::scratch();
    write_log(scratch.path());
    let identity = MetaProperties {
        cluster_id: "fuzz".into(),
        node_id: BrokerId(1),
        directory_id: Some(DirectoryId::random()),
    };
    identity.write(scratch.path()).unwrap();
    let names = fs::read_dir(scratch.path().join("t-0"))
        .unwrap()
        .map(|entry| format!("t-0/{}", entry.unwrap().file_name().display()));
    let file = |name: String| (name.clone(), fs::read(scratch.path().join(name)).unwrap());
    names.chain(["meta.properties".to_owned()]).map(file).collect()
});

fn config() -> LogConfig {
    LogConfig { index_interval_bytes: 1, segment_bytes: 400, ..LogConfig::default() }
}

fn write_log(directory: &Path) {
    let mut log =
        Log::create(&directory.join("t-0"), TopicId::random(), Offset(0), config(), NOW_MS).unwrap();
    for epoch in 0..2 {
        let transactional =
            batches::batch().producer(ProducerId(1), ProducerEpoch(0), 2 * epoch).transactional();
        let mut append =
            |batch, origin| log.append_leader(batch, LeaderEpoch(epoch), origin, NOW_MS).unwrap();
        append(batches::batch().build(), Origin::Client);
        append(transactional.build(), Origin::Client);
        append(batches::marker(false), Origin::Coordinator);
        append(batches::batch().build(), Origin::Client);
    }
    log.close().unwrap();
}

/// One seed per file in `names`: the byte that selects the file, then its valid content if it has any.
pub(super) fn seeds(names: &[&str]) -> Vec<Vec<u8>> {
    let seed = |(choice, name): (u8, &&str)| [&[choice], &FILES.get(*name)?[..]].concat().into();
    (0..).zip(names).filter_map(seed).collect()
}

/// Replaces one file in a test log directory, then checks, dumps and opens the log. Runs twice: as after a clean
/// shutdown, and as after a crash. Returns each run's number of readable offsets, or `None` if opening fails.
pub(super) fn open_with(name: &str, content: &[u8]) -> [Option<i64>; 2] {
    [true, false].map(|clean| {
        let scratch = super::scratch();
        let directory = scratch.path();
        fs::create_dir(directory.join("t-0")).unwrap();
        FILES.iter().for_each(|(name, content)| fs::write(directory.join(name), content).unwrap());
        fs::write(directory.join(name), content).unwrap();
        if clean {
            let _ = storage::check(directory, &mut CheckReport::default());
            let _: Result<(), FileError> = dump(&directory.join(name), |_| Ok(()));
        }
        let offsets = Offsets { recovery_point: Offset(if clean { END } else { 0 }), ..Offsets::default() };
        Log::open(&directory.join("t-0"), config(), LastStop { clean, offsets }, NOW_MS).ok().map(exercise)
    })
}

fn exercise(mut log: Log) -> i64 {
    let reader = log.reader();
    let end = reader.end_offset();
    let holds = |offset: &i64| {
        let bytes = reader.read(Offset(*offset), 1, end).ok().and_then(|slice| slice.read().ok());
        let first = bytes.and_then(|bytes| Batches::new(bytes).next()?.ok());
        first.is_some_and(|batch| {
            (batch.header.base_offset..batch.header.next_offset()).contains(&Offset(*offset))
        })
    };
    let readable = (0..END).filter(holds).count() as i64;
    let _ = (
        reader.offset_for_timestamp(NOW_MS + 1),
        reader.latest_record(),
        reader.aborted_transactions(Offset(0), end),
    );
    let _ = reader.end_offset_for_epoch(LeaderEpoch(0));
    let next = batches::batch().producer(ProducerId(1), ProducerEpoch(0), 4).build();
    let _ = log.append_leader(next, LeaderEpoch(2), Origin::Client, NOW_MS);
    let _ = log.reclaim(NOW_MS, false);
    readable
}
