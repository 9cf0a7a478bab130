//! Segment files. An input is the choice of a segment, and its content.

use wire::batch::BatchHeader;

use super::{batches, log_directory};

const NAMES: [&str; 2] = ["t-0/00000000000000000000.log", "t-0/00000000000000000007.log"];

/// A closed segment and the active one.
pub fn seeds() -> Vec<Vec<u8>> {
    log_directory::seeds(&NAMES)
}

/// Corrects the CRCs unless bit 1 of the choice is set, so that both kinds of damage are tried.
pub fn run(input: &[u8]) {
    let Some((name, content)) = super::choose(&NAMES, input) else { return };
    let mut content = content.to_vec();
    let mut rest = content.as_mut_slice();
    while let Ok(header) = BatchHeader::parse(rest)
        && input[0] & 2 == 0
        && let Some(batch) = rest.split_off_mut(..header.size_bytes())
    {
        batches::correct_crc(batch);
    }
    log_directory::open_with(name, &content);
}
