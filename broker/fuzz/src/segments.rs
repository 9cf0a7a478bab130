//! Fuzzes segment files. The first input byte selects the segment, and the rest is its content.

use wire::batch::BatchHeader;

use super::{batches, log_directory};

const NAMES: [&str; 2] = ["t-0/00000000000000000000.log", "t-0/00000000000000000007.log"];

/// The seed inputs: the contents of a closed segment and of the active segment.
pub fn seeds() -> Vec<Vec<u8>> {
    log_directory::seeds(&NAMES)
}

/// Opens a log with the input as one of its segments. The batch CRCs are recomputed first unless bit 1 of the first
/// byte is set, so that corruption is tested both with and without valid CRCs.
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
