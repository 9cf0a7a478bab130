//! Compares a partition's log with the bare system calls: `cargo bench -p storage --bench log [FOLDER]`.
//!
//! Each result is a ratio between the log and the baseline. Their runs alternate, so that machine noise affects both
//! equally.
#![allow(clippy::disallowed_methods, reason = "the baseline writes to the disk directly")]
#![expect(clippy::unwrap_used, reason = "a benchmark may panic")]

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::net::RecvFlags;
use storage::log::{LastStop, Log, LogConfig, Origin};
use wire::batch::{BatchBuilder, BatchHeader};
use wire::ids::{LeaderEpoch, Offset, TopicId};

const NOW_MS: i64 = 1_700_000_000_000;
const ROUNDS: usize = 7;
const ROUND_BYTES: usize = 128 << 20;
const PARTITIONS: usize = 4_000;

fn main() {
    let folder = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let folder = folder.map_or_else(tempfile::tempdir, tempfile::tempdir_in).unwrap();
    for batch_bytes in [16 << 10, 64 << 10, 1 << 20] {
        append(folder.path(), batch_bytes);
    }
    read(folder.path());
    open(folder.path());
}

fn batch(bytes: usize) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Offset(0));
    let value = vec![b'x'; 1000];
    while builder.size_bytes() + 1010 < bytes {
        builder.append(NOW_MS, None, Some(&value));
    }
    builder.build()
}

fn log(folder: &Path, name: &str) -> Log {
    let config = LogConfig { max_message_bytes: 2 << 20, ..LogConfig::default() };
    Log::create(&folder.join(name), TopicId::random(), Offset(0), config, NOW_MS).unwrap()
}

fn time(work: impl FnOnce()) -> Duration {
    let start = Instant::now();
    work();
    start.elapsed()
}

/// Prints the fastest round of the log and of the baseline, since those rounds have the least noise.
fn report(what: &str, ours: &[Duration], plain: &[Duration]) {
    let best = |rounds: &[Duration]| rounds.iter().min().copied().unwrap_or_default().as_secs_f64();
    let mib_per_s = (ROUND_BYTES >> 20) as f64 / best(ours);
    println!("{what}: {mib_per_s:.0} MiB/s, {:.2} of the plain calls", best(plain) / best(ours));
}

fn append(folder: &Path, batch_bytes: usize) {
    let batch = batch(batch_bytes);
    let (mut ours, mut plain) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let mut log = log(folder, &format!("append-{round}"));
        ours.push(time(|| {
            for _ in 0..ROUND_BYTES / batch.len() {
                log.append_leader(batch.clone(), LeaderEpoch(0), Origin::Client, NOW_MS).unwrap();
            }
        }));
        std::fs::remove_dir_all(log.folder()).unwrap();
        drop(log);
        let path = folder.join("plain");
        let file = std::fs::File::create(&path).unwrap();
        plain.push(time(|| {
            for i in 0..ROUND_BYTES / batch.len() {
                file.write_all_at(&batch, (i * batch.len()) as u64).unwrap();
            }
        }));
        std::fs::remove_file(path).unwrap();
    }
    report(&format!("append {} KiB batches", batch_bytes >> 10), &ours, &plain);
}

/// A connection whose peer discards all input.
fn drained_socket() -> std::net::TcpStream {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (peer, _) = listener.accept().unwrap();
    std::thread::spawn(move || {
        let mut buffer = vec![0; 1 << 20];
        while rustix::net::recv(&peer, &mut buffer[..], RecvFlags::TRUNC)
            .is_ok_and(|(_, received)| received > 0)
        {}
    });
    socket
}

/// Measures sending all records as a fetch does, 1 MiB at a time, against a plain `sendfile` of the same bytes.
fn read(folder: &Path) {
    let mut log = log(folder, "read");
    // Open the segment file for the baseline before appending. The log skips CRC checks for batches that it has just
    // appended, but only until something else opens the file, so a later `open` would add those checks to the
    // measurement.
    let file = std::fs::File::open(log.folder().join(format!("{:020}.log", 0))).unwrap();
    let batch = batch(64 << 10);
    let records = i64::from(BatchHeader::parse(&batch).unwrap().record_count);
    for _ in 0..ROUND_BYTES / batch.len() {
        log.append_leader(batch.clone(), LeaderEpoch(0), Origin::Client, NOW_MS).unwrap();
    }

    let fetched_batches = (1 << 20) / batch.len();
    let fetch_bytes = fetched_batches * batch.len();
    let reader = log.reader();
    let socket = drained_socket();

    let (mut ours, mut plain) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        ours.push(time(|| {
            let mut from = Offset(0);
            while from < reader.end_offset() {
                let slice = reader.read(from, fetch_bytes, reader.end_offset()).unwrap();
                let mut sent = 0;
                while sent < slice.size_bytes() {
                    sent += slice.send(&socket, sent).unwrap().unwrap();
                }
                from = from.plus(records * (sent / batch.len()) as i64);
            }
        }));
        plain.push(time(|| {
            let mut position = 0;
            while position < reader.size_bytes() {
                let end = reader.size_bytes().min(position + fetch_bytes as u64);
                while position < end {
                    let left_bytes = (end - position) as usize;
                    rustix::fs::sendfile(&socket, &file, Some(&mut position), left_bytes).unwrap();
                }
            }
        }));
    }
    report("read 1 MiB at a time from the page cache", &ours, &plain);
}

fn open(folder: &Path) {
    let resident_bytes = || {
        let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
        pages.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4096
    };

    let folders: Vec<_> = (0..PARTITIONS)
        .map(|partition| {
            let mut log = log(folder, &format!("t-{partition}"));
            log.append_leader(batch(3000), LeaderEpoch(0), Origin::Client, NOW_MS).unwrap();
            let folder = log.folder().to_owned();
            log.close().unwrap();
            folder
        })
        .collect();

    let last_stop = LastStop { clean: true, ..LastStop::default() };
    let mut logs = Vec::with_capacity(PARTITIONS);
    let before = resident_bytes();
    let taken = time(|| {
        for folder in &folders {
            logs.push(Log::open(folder, LogConfig::default(), last_stop, NOW_MS).unwrap());
        }
    });

    let each_bytes = resident_bytes().saturating_sub(before) / PARTITIONS;
    println!(
        "open {PARTITIONS} partitions after a clean stop: {} ms, {each_bytes} bytes each",
        taken.as_millis()
    );
}
