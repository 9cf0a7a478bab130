//! A transactional batch is a duplicate only if its records are in the open transaction. A coordinator that has lost records gives
//! an epoch to a second producer, whose sequence numbers then repeat those of the first.

use wire::batch::{Compression, Marker};
use wire::ids::{ProducerEpoch, ProducerId};

use super::*;

const ID: ProducerId = ProducerId(7);

/// Sends a batch with sequence number 0, and returns its offset or its error.
fn send(log: &mut Log, value: &str, timestamp_ms: i64, codec: Compression) -> Result<i64, i16> {
    let mut batch =
        BatchBuilder::new(Offset(0)).producer(ID, ProducerEpoch(3), 0).transactional().compression(codec);
    batch.append(NOW_MS, None, Some(b"first"));
    batch.append(timestamp_ms, None, Some(value.as_bytes()));
    let batch = batch.build();
    let found = log.find_duplicate(&batch.clone().into());
    let is_new = log.reader().end_offset() == Offset(0);
    let appended = log.append_leader(batch, EPOCH, Origin::Client, NOW_MS);
    assert!(is_new || found == appended.as_ref().ok().copied(), "a full disk gives another answer");
    appended.map(|appended| appended.first_offset.0).map_err(|error| error.response_error().code())
}

#[test]
fn only_the_same_records_are_acknowledged_again() {
    const OUT_OF_ORDER_SEQUENCE: Result<i64, i16> = Err(45);
    for committed in [None, Some(true), Some(false)] {
        for (codec, restarts) in [(Compression::None, false), (Compression::Zstd, true)] {
            let dir = in_memory();
            let mut log = create(&dir, LogConfig::default());
            assert_eq!(send(&mut log, "a", NOW_MS, codec), Ok(0));
            if let Some(committed) = committed {
                let marker = Marker { committed, coordinator_epoch: 0 };
                let marker = BatchBuilder::marker(ID, ProducerEpoch(3), marker, NOW_MS);
                log.append_leader(marker, EPOCH, Origin::Coordinator, NOW_MS).unwrap();
            }
            if restarts {
                log = reopen(log, false);
            }
            let end_offset = log.reader().end_offset();

            assert_eq!(send(&mut log, "b", NOW_MS, codec), OUT_OF_ORDER_SEQUENCE);
            let expected = if committed.is_some() { OUT_OF_ORDER_SEQUENCE } else { Ok(0) };
            assert_eq!(
                [NOW_MS, NOW_MS + 5].map(|time_ms| send(&mut log, "a", time_ms, codec)),
                [expected; 2]
            );
            assert_eq!(log.reader().end_offset(), end_offset);
        }
    }
}

#[test]
fn a_copy_that_lacks_a_compacted_batch_knows_its_retry_after_a_crash() {
    let sequenced = |sequence: i32| {
        let mut batch = BatchBuilder::new(Offset(0)).producer(ID, ProducerEpoch(0), sequence);
        batch.append(NOW_MS, Some(b"key"), Some(b"value"));
        batch.build()
    };
    let dirs = [in_memory(), in_memory()];
    let [mut source, mut copy] = dirs.each_ref().map(|dir| create(dir, LogConfig::default()));
    for sequence in 0..3 {
        source.append_leader(sequenced(sequence), EPOCH, Origin::Client, NOW_MS).unwrap();
    }
    for offset in [Offset(0), Offset(2)] {
        let batch = source.reader().read(offset, 1, offset.plus(1)).unwrap().read().unwrap();
        copy.append_follower(batch, EPOCH, NOW_MS).unwrap();
    }
    copy.flush().unwrap();
    copy.inherit_producers(&source.producers_at_end().unwrap(), NOW_MS).unwrap();

    let retried = reopen(copy, false).append_leader(sequenced(1), EPOCH, Origin::Client, NOW_MS);
    assert_eq!(retried.unwrap().first_offset, Offset(1));
}
