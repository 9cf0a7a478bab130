use wire::batch::{BatchBuilder, BatchHeader, Marker};
use wire::ids::LeaderEpoch;

use super::*;

const ID: ProducerId = ProducerId(7);

/// A batch of `count` records.
fn batch(offset: i64, epoch: i16, sequence: i32, count: usize, transactional: bool) -> BatchHeader {
    let mut builder = BatchBuilder::new(Offset(offset)).producer(ID, ProducerEpoch(epoch), sequence);
    builder = if transactional { builder.transactional() } else { builder };
    (0..count).for_each(|_| builder.append(1_000, None, Some(b"value")));
    BatchHeader::parse(&builder.leader_epoch(LeaderEpoch(1)).build()).unwrap()
}

fn add(producers: &mut Producers, header: &BatchHeader, origin: Origin) -> Result<(), ProducerError> {
    let mut staged = producers.stage();
    staged.add(header, None, origin)?;
    let (changes, _) = staged.finish();
    producers.commit(changes);
    Ok(())
}

fn end(
    producers: &mut Producers,
    offset: i64,
    epoch: i16,
    coordinator_epoch: i32,
) -> Result<Vec<Ended>, ProducerError> {
    end_from(Origin::Coordinator, producers, offset, epoch, coordinator_epoch)
}

fn end_from(
    origin: Origin,
    producers: &mut Producers,
    offset: i64,
    epoch: i16,
    coordinator_epoch: i32,
) -> Result<Vec<Ended>, ProducerError> {
    let marker = Marker { committed: false, coordinator_epoch };
    let bytes = BatchBuilder::marker(ID, ProducerEpoch(epoch), marker, 1_000);
    let header = BatchHeader { base_offset: Offset(offset), ..BatchHeader::parse(&bytes).unwrap() };
    let mut staged = producers.stage();
    staged.add(&header, Some(marker), origin)?;
    let (changes, ended) = staged.finish();
    producers.commit(changes);
    Ok(ended)
}

#[test]
fn sequences_follow_each_other_within_an_epoch_and_start_anew_in_the_next() {
    let mut producers = Producers::default();
    add(&mut producers, &batch(0, 0, 0, 3, false), Origin::Client).unwrap();
    let gap = add(&mut producers, &batch(3, 0, 4, 1, false), Origin::Client);
    assert_eq!(gap, Err(ProducerError::OutOfOrderSequence { id: ID, expected: 3, found: 4 }));
    add(&mut producers, &batch(3, 0, 3, 1, false), Origin::Client).unwrap();
    let late_start = add(&mut producers, &batch(4, 1, 4, 1, false), Origin::Client);
    assert!(matches!(late_start, Err(ProducerError::OutOfOrderSequence { expected: 0, .. })));
    add(&mut producers, &batch(4, 1, 0, 1, false), Origin::Client).unwrap();
    let zombie = add(&mut producers, &batch(5, 0, 4, 1, false), Origin::Client);
    assert!(matches!(zombie, Err(ProducerError::OldEpoch { .. })));
}

#[test]
fn sequences_wrap_and_an_unknown_producer_may_start_anywhere() {
    let mut producers = Producers::default();
    add(&mut producers, &batch(0, 3, i32::MAX - 1, 2, false), Origin::Client).unwrap();
    add(&mut producers, &batch(2, 3, 0, 1, false), Origin::Client).unwrap();
}

#[test]
fn the_last_five_batches_are_recognised_again() {
    let mut producers = Producers::default();
    let batches: Vec<_> = (0..6).map(|i| batch(i * 2, 0, i as i32 * 2, 2, false)).collect();
    batches.iter().for_each(|batch| add(&mut producers, batch, Origin::Client).unwrap());
    assert_eq!(producers.duplicate_of(&batches[0]), None);
    for batch in &batches[1..] {
        let offsets = (batch.base_offset, batch.last_offset());
        assert_eq!(producers.duplicate_of(batch), Some(offsets));
    }
}

#[test]
fn a_marker_ends_the_transaction_and_fences_older_coordinators() {
    let mut producers = Producers::default();
    add(&mut producers, &batch(10, 0, 0, 2, true), Origin::Client).unwrap();
    let outside = add(&mut producers, &batch(12, 0, 2, 1, false), Origin::Client);
    assert_eq!(outside, Err(ProducerError::OutsideTransaction(ID)));
    let ended = end(&mut producers, 12, 0, 4).unwrap();
    let expected =
        Ended { producer_id: ID, first_offset: Offset(10), marker_offset: Offset(12), committed: false };
    assert_eq!(ended, [expected]);
    assert!(matches!(end(&mut producers, 13, 0, 3), Err(ProducerError::OldCoordinator { .. })));
    assert_eq!(end(&mut producers, 13, 0, 4).unwrap(), []);
}

#[test]
fn a_marker_that_comes_again_does_not_end_the_next_transaction() {
    let mut producers = Producers::default();
    let marker = |producers: &mut _, offset, epoch| end_from(Origin::NextEpoch, producers, offset, epoch, 0);
    add(&mut producers, &batch(0, 0, 0, 1, true), Origin::Client).unwrap();
    assert_eq!(marker(&mut producers, 1, 1).unwrap().len(), 1);
    add(&mut producers, &batch(2, 1, 0, 1, true), Origin::Client).unwrap();
    assert!(matches!(marker(&mut producers, 3, 1), Err(ProducerError::OldEpoch { .. })));
    assert_eq!(marker(&mut producers, 3, 2).unwrap().len(), 1);
}

#[test]
fn idle_producers_expire_unless_a_transaction_is_open() {
    let mut producers = Producers::default();
    add(&mut producers, &batch(0, 0, 0, 1, true), Origin::Client).unwrap();
    producers.expire(10_000, 100);
    assert!(producers.get(ID).is_some());
    end(&mut producers, 1, 0, 0).unwrap();
    producers.expire(1_099, 100);
    assert!(producers.get(ID).is_some());
    producers.expire(1_100, 100);
    assert!(producers.get(ID).is_none());
}

#[test]
fn a_snapshot_keeps_what_the_next_batch_is_checked_against() {
    let dir = tempfile::tempdir().unwrap();
    let mut producers = Producers::default();
    add(&mut producers, &batch(0, 2, 0, 3, false), Origin::Client).unwrap();
    add(&mut producers, &batch(3, 2, 3, 3, true), Origin::Client).unwrap();
    producers.save(dir.path(), Offset(6)).unwrap();
    let mut loaded = Producers::load(dir.path(), Offset(6)).unwrap().unwrap();
    assert_eq!(loaded.get(ID).unwrap().transaction_start, Some(Offset(3)));
    assert_eq!(loaded.duplicate_of(&batch(9, 2, 3, 3, true)), Some((Offset(3), Offset(5))));
    add(&mut loaded, &batch(6, 2, 6, 1, true), Origin::Client).unwrap();

    let path = crate::log::names::Kind::Snapshot.path(dir.path(), Offset(6));
    let mut damaged = std::fs::read(&path).unwrap();
    *damaged.last_mut().unwrap() ^= 1;
    std::fs::write(&path, damaged).unwrap();
    assert_eq!(Producers::load(dir.path(), Offset(6)).unwrap(), None);
}

#[test]
fn a_snapshot_keeps_every_batch_that_can_be_retried_and_ends_with_the_entry_that_kafka_writes() {
    const ENTRY_BYTES: usize = 46;
    let mut producers = Producers::default();
    let mut only_last = Producers::default();
    for index in 0..7 {
        let header = BatchHeader {
            max_timestamp_ms: 1_000 - index,
            ..batch(index * 2, 3, index as i32 * 2, 2, false)
        };
        add(&mut producers, &header, Origin::Client).unwrap();
        only_last = Producers::default();
        add(&mut only_last, &header, Origin::Client).unwrap();
    }
    let (content, kafkas) = (producers.encode(), only_last.encode());
    assert_eq!(content.len() as u64, producers.snapshot_bytes());
    assert_eq!(content.len(), kafkas.len() + 4 * ENTRY_BYTES);
    assert_eq!(content.last_chunk::<ENTRY_BYTES>(), kafkas.last_chunk());
    assert_eq!(Producers::decode(&content), Some(producers));
    assert_eq!(Producers::decode(&kafkas), Some(only_last));
}
