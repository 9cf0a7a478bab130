use super::*;

fn small_segments() -> LogConfig {
    LogConfig { segment_bytes: 300, index_interval_bytes: 100, ..LogConfig::default() }
}

#[test]
fn records_are_read_back_across_segments_and_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, small_segments());
    assert_eq!(append(&mut log, &["a", "b"]).last_offset, Offset(1));
    let expected: Vec<_> = ["0=a".to_owned(), "1=b".to_owned()]
        .into_iter()
        .chain((2..40).map(|i| format!("{i}=v{i}")))
        .collect();
    for i in 2..40 {
        let appended = append(&mut log, &[&format!("v{i}")]);
        assert_eq!(appended.first_offset, Offset(i));
    }
    for clean in [true, false, true] {
        assert_eq!(records(&log, 0), expected);
        assert_eq!(records(&log, 20), expected[20..]);
        log = reopen(log, clean);
    }
    assert_eq!(log.topic_id(), Some(TOPIC));
    assert_eq!(log.reader().end_offset(), Offset(40));
}

#[test]
fn restarts_do_not_gather_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, LogConfig::default());
    for _ in 0..5 {
        append(&mut log, &["a"]);
        log = reopen(log, true);
    }
    let names = io::list(log.folder()).unwrap();
    let snapshots: Vec<_> = names.iter().filter(|name| name.ends_with(".snapshot")).collect();
    assert_eq!(snapshots, ["00000000000000000005.snapshot"]);
}

#[test]
fn a_torn_tail_is_truncated() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, LogConfig::default());
    append(&mut log, &["a"]);
    append(&mut log, &["b"]);
    let path = log.folder().join("00000000000000000000.log");
    let size = std::fs::metadata(&path).unwrap().len();
    std::fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(size - 1).unwrap();
    let log = reopen(log, false);
    assert_eq!(records(&log, 0), ["0=a"]);
    assert_eq!(std::fs::metadata(&path).unwrap().len(), size / 2);
}

#[test]
fn truncation_ends_the_log_at_a_batch() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, small_segments());
    (0..20).for_each(|i| {
        append(&mut log, &[&format!("v{i}"), "x"]);
    });
    assert_eq!(log.truncate_to(Offset(15), NOW_MS).unwrap(), Offset(14));
    assert_eq!(log.reader().end_offset(), Offset(14));
    append(&mut log, &["new"]);
    let log = reopen(log, false);
    assert_eq!(records(&log, 12), ["12=v6", "13=x", "14=new"]);
}

#[test]
fn a_truncation_invalidates_slices() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, LogConfig::default());
    let cuts: [fn(&mut Log); 2] = [
        |log| assert_eq!(log.truncate_to(Offset(1), NOW_MS).unwrap(), Offset(1)),
        // Also test a full truncation to the same base offset, because it reuses the active segment's files.
        |log| log.truncate_fully_and_start_at(Offset(0), NOW_MS).unwrap(),
    ];
    for cut in cuts {
        ["a", "b", "c"].into_iter().for_each(|value| {
            append(&mut log, &[value]);
        });
        let reader = log.reader();
        let found = reader.read(Offset(1), 1000, Offset(3)).unwrap();
        cut(&mut log);
        ["d", "e", "f"].into_iter().for_each(|value| {
            append(&mut log, &[value]);
        });
        let (socket, _peer) = std::os::unix::net::UnixStream::pair().unwrap();
        assert!(matches!(found.send(&socket, 0).unwrap(), Err(SendError::Truncated)));
        assert!(found.read().unwrap().is_empty());
        let found = reader.read(Offset(1), 1000, Offset(3)).unwrap();
        assert_eq!(found.send(&socket, 0).unwrap().unwrap(), found.size_bytes());
    }
}

#[test]
fn a_follower_begins_inside_of_a_batch() {
    let dir = tempfile::tempdir().unwrap();
    let mut leader = create(&dir, LogConfig::default());
    append(&mut leader, &["a", "b", "c"]);
    let reader = leader.reader();
    reader.set_high_watermark(Offset(3));
    assert_eq!(leader.set_start_offset(Offset(2)), Offset(2));
    let batches = reader.read(Offset(2), 1000, Offset(3)).unwrap().read().unwrap();

    let dir = tempfile::tempdir().unwrap();
    let mut follower = create(&dir, LogConfig::default());
    follower.truncate_fully_and_start_at(Offset(2), NOW_MS).unwrap();
    follower.append_follower(batches, EPOCH, NOW_MS).unwrap();
    let follower = reopen(follower, false);
    assert_eq!((follower.reader().start_offset(), follower.reader().end_offset()), (Offset(2), Offset(3)));
    assert_eq!(records(&follower, 2), ["0=a", "1=b", "2=c"]);
}

#[test]
fn recovery_keeps_where_epochs_began() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, LogConfig::default());
    append(&mut log, &["a", "b"]);
    log.flush().unwrap();
    log.roll(NOW_MS).unwrap();
    append(&mut log, &["c"]);
    let log = reopen(log, false);
    assert_eq!(log.recovery_point(), Offset(2));
    assert_eq!(log.reader().end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), Offset(0))));
}

#[test]
fn truncation_forgets_an_epoch_without_records() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, LogConfig::default());
    append(&mut log, &["a"]);
    log.begin_epoch(LeaderEpoch(7));
    assert_eq!(log.reader().latest_epoch(), Some(LeaderEpoch(7)));
    assert_eq!(log.truncate_to(Offset(1), NOW_MS).unwrap(), Offset(1));
    assert_eq!(log.reader().latest_epoch(), Some(EPOCH));
}

#[test]
fn a_recreated_topic_has_none_of_the_old_records() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, LogConfig::default());
    append(&mut log, &["old"]);
    let path = log.folder().to_owned();
    drop(log);
    let again = TopicId::random();
    let log = Log::create(&path, again, Offset(0), LogConfig::default(), NOW_MS).unwrap();
    assert_eq!((log.topic_id(), log.reader().end_offset()), (Some(again), Offset(0)));
}

#[test]
fn a_gap_that_no_index_can_count_begins_a_segment() {
    let dir = in_memory();
    let mut log = create(&dir, LogConfig { compact: true, ..LogConfig::default() });
    let far = i64::from(i32::MAX) * 2;
    let fetched: Vec<_> = [0, 7, far, far + 1, far * 2]
        .map(|offset| {
            let mut builder = BatchBuilder::new(Offset(offset)).leader_epoch(EPOCH);
            builder.append(NOW_MS, Some(b"k"), Some(b"v"));
            builder.build()
        })
        .concat();
    log.append_follower(fetched.into(), EPOCH, NOW_MS).unwrap();
    let expected = [0, 7, far, far + 1, far * 2].map(|offset| format!("{offset}=v"));
    for clean in [true, false] {
        assert_eq!(records(&log, 0), expected);
        let bases = segment::listing::Listing::read(log.folder()).unwrap().segments;
        assert_eq!(Vec::from_iter(bases), [Offset(0), Offset(far), Offset(far * 2)]);
        log = reopen(log, clean);
    }
}

#[test]
fn a_transaction_marker_is_found_by_its_time() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = create(&dir, LogConfig::default());
    append(&mut log, &["a"]);
    let marker = wire::batch::Marker { committed: true, coordinator_epoch: 0 };
    let marker = BatchBuilder::marker(ProducerId(1), wire::ids::ProducerEpoch(0), marker, NOW_MS + 5);
    log.append_leader(marker, EPOCH, Origin::Coordinator, NOW_MS).unwrap();
    let reader = log.reader();
    for found in [reader.offset_for_timestamp(NOW_MS + 1), reader.latest_record()] {
        assert_eq!(found.unwrap().map(|it| (it.offset, it.timestamp_ms)), Some((Offset(1), NOW_MS + 5)));
    }
}

#[test]
fn a_clock_that_is_set_back_postpones_no_flush() {
    let dir = in_memory();
    let mut log = create(&dir, LogConfig { flush_ms: 1000, ..LogConfig::default() });
    append(&mut log, &["a"]);
    assert_eq!(
        [NOW_MS + 999, NOW_MS + 1000, NOW_MS - 5000].map(|now| log.is_flush_due(now)),
        [false, true, true]
    );
}
