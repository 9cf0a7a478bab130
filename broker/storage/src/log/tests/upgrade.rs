//! Tests logs that contain messages in the formats used before Kafka 0.11.

use bytes::{BufMut as _, BytesMut};
use wire::batch::Compression;

use super::*;
use crate::log::names::Kind;

/// A message of magic 1.
fn message(offset: i64, compression: Compression, value: &[u8]) -> Bytes {
    let mut body = BytesMut::new();
    body.put_i8(1);
    body.put_i8(compression.id() as i8);
    body.put_i64(NOW_MS);
    body.put_i32(1);
    body.put_slice(b"k");
    body.put_i32(value.len() as i32);
    body.put_slice(value);
    let mut message = BytesMut::new();
    message.put_i64(offset);
    message.put_i32(body.len() as i32 + 4);
    message.put_u32(crc_fast::crc32_iso_hdlc(&body));
    message.put_slice(&body);
    message.freeze()
}

#[test]
fn old_messages_are_read_at_their_offsets() {
    for clean in [true, false] {
        let dir = in_memory();
        let mut log = create(&dir, LogConfig::default());
        append(&mut log, &["a", "b", "c", "d", "e"]);
        append(&mut log, &["f"]);
        let newer = log.reader().read(Offset(5), 1000, Offset(6)).unwrap().read().unwrap();
        let path = log.folder().to_owned();
        log.close().unwrap();
        for name in io::list(&path).unwrap().iter().filter(|name| *name != names::PARTITION_METADATA) {
            io::remove(&path.join(name)).unwrap();
        }
        // Write the log of a broker that switched to the v2 message format partway through its second segment.
        let plain = |offsets: std::ops::Range<i64>| {
            offsets.map(|offset| message(offset, Compression::None, b"plain")).collect::<Vec<_>>().concat()
        };
        let set = message(4, Compression::Gzip, &Compression::Gzip.compress(&plain(0..2)).unwrap());
        std::fs::write(Kind::Log.path(&path, Offset(0)), plain(0..2)).unwrap();
        let second = [&plain(2..3)[..], &set, &newer].concat();
        std::fs::write(Kind::Log.path(&path, Offset(2)), second).unwrap();

        let mut log =
            Log::open(&path, LogConfig::default(), LastStop { clean, ..LastStop::default() }, NOW_MS)
                .unwrap();
        let expected = ["0=plain", "1=plain", "2=plain", "3=plain", "4=plain", "5=f"];
        assert_eq!(records(&log, 0), expected, "clean stop: {clean}");
        append(&mut log, &["g"]);
        assert_eq!(records(&reopen(log, clean), 5), ["5=f", "6=g"]);
    }
}
