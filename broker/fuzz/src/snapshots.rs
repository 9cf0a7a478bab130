//! Fuzzes producer snapshots. The first input byte selects the file, and the rest is its content.

use super::log_directory::{self, END};

const NAMES: [&str; 2] = ["t-0/00000000000000000007.snapshot", "t-0/00000000000000000014.snapshot"];

/// The producer snapshots written at a segment roll and at a clean shutdown.
pub fn seeds() -> Vec<Vec<u8>> {
    log_directory::seeds(&NAMES)
}

/// Checks that all records stay readable whatever the producer snapshot contains, even if its CRC is valid.
pub fn run(input: &[u8]) {
    let Some((name, content)) = super::choose(&NAMES, input) else { return };
    let mut content = content.to_vec();
    if let Some(([_, _, crc @ ..], entries)) = content.split_first_chunk_mut::<6>() {
        *crc = crc_fast::crc32_iscsi(entries).to_be_bytes();
    }
    assert_eq!(log_directory::open_with(name, &content), [Some(END); 2]);
}
