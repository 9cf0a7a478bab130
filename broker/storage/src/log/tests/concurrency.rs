use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

/// Reads the whole log repeatedly until `stop` is set. Checks that offsets increase and that each record has the
/// value expected for its offset.
fn read_until(reader: &LogReader, stop: &AtomicBool) -> usize {
    let mut found = 0;
    while !stop.load(Ordering::Relaxed) {
        let mut from = reader.start_offset();
        let upto = reader.high_watermark();
        while from < upto {
            let slice = match reader.read(from, 700, upto) {
                Ok(slice) => slice,
                // Retention overtook the reader, so skip to the new log start offset.
                Err(ReadError::OutOfRange { start_offset, .. }) => {
                    from = start_offset;
                    continue;
                }
                Err(error) => panic!("{error}"),
            };
            let Some(batches) = Batches::new(slice.read().unwrap()).collect::<Result<Vec<_>, _>>().ok()
            else {
                panic!("no whole batches at {from}");
            };
            let Some(last) = batches.last() else { break };
            assert!(last.header.next_offset() <= upto, "{from} {upto}");
            for record in batches.iter().flat_map(|batch| batch.records(1000).unwrap()) {
                assert_eq!(record.value.unwrap(), format!("value {}", record.offset));
                found += 1;
            }
            from = last.header.next_offset();
        }
        reader.offset_for_timestamp(NOW_MS).unwrap();
        reader.aborted_transactions(reader.start_offset(), upto).unwrap();
    }
    found
}

#[test]
fn reads_continue_during_rolls_and_deletions() {
    let dir = in_memory();
    let config = LogConfig { segment_bytes: 400, index_interval_bytes: 100, ..LogConfig::default() };
    let mut log = create(&dir, LogConfig { compact: true, retention_bytes: Some(4_000), ..config });
    let stop = AtomicBool::new(false);

    std::thread::scope(|scope| {
        let readers = [(); 3].map(|()| {
            let reader = log.reader();
            scope.spawn(|| read_until(&{ reader }, &stop))
        });
        for i in 0..600 {
            append(&mut log, &[&format!("value {i}")]);
            let reader = log.reader();
            // Keep the high watermark a few records behind the log end.
            reader.set_high_watermark(Offset(i - i % 7));
            if i % 40 == 0 {
                log.reclaim(NOW_MS, i % 80 == 0).unwrap();
                log.remove_deleted(i64::MAX).unwrap();
            }
            if i % 50 == 49
                && let Some(plan) = log.plan_compaction(NOW_MS).unwrap()
            {
                let compacted = plan.run(1 << 20, &stop).unwrap();
                log.install(compacted, NOW_MS).unwrap();
                log.remove_deleted(i64::MAX).unwrap();
            }
        }
        stop.store(true, Ordering::Relaxed);
        for reader in readers {
            reader.join().unwrap();
        }
    });
}
