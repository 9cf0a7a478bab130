//! Fuzzes the offset, time and transaction indexes. The first input byte selects the file, and the rest is its
//! content.

use super::log_directory::{self, END};

const NAMES: [&str; 6] = [
    "t-0/00000000000000000000.index",
    "t-0/00000000000000000000.timeindex",
    "t-0/00000000000000000000.txnindex",
    "t-0/00000000000000000007.index",
    "t-0/00000000000000000007.timeindex",
    "t-0/00000000000000000007.txnindex",
];

/// Returns the seed inputs: the index files of a closed segment and of the active segment.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = log_directory::seeds(&NAMES);
    assert_eq!(seeds.len(), NAMES.len());
    seeds
}

/// Checks that all records stay readable, whatever the index file contains.
pub fn run(input: &[u8]) {
    let Some((name, content)) = super::choose(&NAMES, input) else { return };
    assert_eq!(log_directory::open_with(name, content), [Some(END); 2]);
}
