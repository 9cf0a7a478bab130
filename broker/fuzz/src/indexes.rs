//! Offset, time and transaction indexes. An input is the choice of a file, and its content.

use super::log_directory::{self, END};

const NAMES: [&str; 6] = [
    "t-0/00000000000000000000.index",
    "t-0/00000000000000000000.timeindex",
    "t-0/00000000000000000000.txnindex",
    "t-0/00000000000000000007.index",
    "t-0/00000000000000000007.timeindex",
    "t-0/00000000000000000007.txnindex",
];

/// The indexes of a closed segment and of the active one.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = log_directory::seeds(&NAMES);
    assert_eq!(seeds.len(), NAMES.len());
    seeds
}

/// No index may make a record unreadable.
pub fn run(input: &[u8]) {
    let Some((name, content)) = super::choose(&NAMES, input) else { return };
    assert_eq!(log_directory::open_with(name, content), [Some(END); 2]);
}
