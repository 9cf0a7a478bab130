//! Fuzzes the text files of a log directory and a partition. The first input byte selects the file, and the rest
//! is its content.

use super::log_directory;

const NAMES: [&str; 9] = [
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "t-0/plimsoll.damage",
    "t-0/plimsoll.truncated",
    "t-0/plimsoll.lacking",
    "t-0/plimsoll.holes",
    "t-0/leader-epoch-checkpoint",
    "t-0/partition.metadata",
    "meta.properties",
];

/// Valid contents for the first six files in [`NAMES`], which the test log does not write by itself.
const CONTENTS: [&str; 6] = [
    "0\n1\nt 0 14\n",
    "0\n1\nt 0 3\n",
    "2 4 00000000000000000000.log 93 false a reason\n",
    "7\n",
    "7\n",
    "7\n",
];

/// Returns the seed inputs: one valid example of each file.
pub fn seeds() -> Vec<Vec<u8>> {
    let written = (0..).zip(CONTENTS).map(|(choice, content)| [&[choice], content.as_bytes()].concat());
    written.chain(log_directory::seeds(&NAMES)).collect()
}

/// Checks that no file content causes a panic. Errors are allowed.
pub fn run(input: &[u8]) {
    let Some((name, content)) = super::choose(&NAMES, input) else { return };
    let heading = name.ends_with(".damage").then(|| format!("0 {:08x}\n", crc_fast::crc32_iscsi(content)));
    log_directory::open_with(name, &[heading.unwrap_or_default().as_bytes(), content].concat());
}
