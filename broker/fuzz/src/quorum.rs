//! Fuzzes the quorum's files and requests. The first input byte selects the file, and the rest is its content. For
//! `vote.0`, `log.0` and `snapshot.0`, the content is a value followed by log entries, each with a one-byte length
//! prefix; the target adds a valid header and checksums.

use std::collections::BTreeMap;
use std::fs;

use metadata::quorum::{self, Voter};
use wire::ids::BrokerId;

const INITIAL_VOTERS: &str = "00000000000000000000-0000000000.checkpoint";
const NAMES: [&str; 7] =
    ["vote.0", "log.0", "snapshot.0", "log.1", INITIAL_VOTERS, "force-new-quorum", "../quorum-checkpoint"];
/// The fuzz input is wrapped in a valid header and checksums for this many files at the start of `NAMES`. The later
/// files get the raw input, so `log.1` exercises the parsing of the header itself.
const SEALED: usize = 3;
const HEADER_BYTES: usize = 4096;

/// Returns the seed inputs: one valid example of each file, and a vote request.
pub fn seeds() -> Vec<Vec<u8>> {
    let scratch = super::scratch();
    let voter =
        Voter { listener: "CONTROLLER".into(), host: "localhost".into(), port: 9093, ..Voter::default() };
    let lock = directory_lock::DirectoryLock::acquire(scratch.path()).unwrap();
    let folder = quorum::Folder::locked(lock).unwrap();
    quorum::record_initial_voters(&folder, &BTreeMap::from([(BrokerId(1), voter)])).unwrap();
    vec![
        vec![0, 5, 1, 1, 1, 1, 0],
        vec![1, 1, 0, 3, 0, 0, 0, 7, 0, 1, 1, 0, 2, 7, 7, 7, 0, 2, 2, 1, 1, 1, 0],
        vec![2, 11, 1, 0, 1, 0, 0, 0, 0, 2, 2, 1, 7],
        [&[3], &header(&[])[..]].concat(),
        [vec![4], fs::read(folder.directory().join(INITIAL_VOTERS)).unwrap()].concat(),
        b"\x0512\n".to_vec(),
        b"\x0612\n".to_vec(),
        vec![3, 0xff, 2, 1, 1, 1, 1, 1, 0],
    ]
}

/// Checks that no input causes a panic. Errors are allowed.
pub fn run(input: &[u8]) {
    let Some((name, content)) = super::choose(&NAMES, input) else { return };
    let _ = quorum::is_status_request(content);
    let scratch = super::scratch();
    let directory = scratch.path().join("__cluster_metadata-0");
    fs::create_dir(&directory).unwrap();
    let content = if NAMES[..SEALED].contains(name) { sealed(content) } else { content.to_vec() };
    fs::write(directory.join(name), content).unwrap();
    let _ = (
        quorum::verify(&directory),
        quorum::recorded_initial_voters(&directory),
        quorum::forced_quorum(&directory),
    );
}

fn header(value: &[u8]) -> Vec<u8> {
    let fields = [b"plimsol1", &0_u64.to_le_bytes()[..], &(value.len() as u64).to_le_bytes()].concat();
    let checksum = u64::from(crc_fast::crc32_iscsi(&[&fields, value].concat()));
    [&fields, &checksum.to_le_bytes()[..]].concat()
}

fn sealed(mut content: &[u8]) -> Vec<u8> {
    let mut next = || {
        let (length, rest) = content.split_first()?;
        let (piece, rest) = rest.split_at_checked(usize::from(*length))?;
        content = rest;
        Some(piece)
    };
    let value = next().unwrap_or_default();
    let mut file = header(value);
    file.resize(HEADER_BYTES, 0);
    file.extend(value);
    let mut checksum = 0_u32;
    while let Some(entry) = next() {
        checksum = crc_fast::crc32_iscsi(&[&checksum.to_le_bytes(), entry].concat());
        file.extend([&(entry.len() as u32).to_le_bytes(), &checksum.to_le_bytes(), entry].concat());
    }
    // Append the remaining input as a torn write.
    file.extend(content);
    file
}
