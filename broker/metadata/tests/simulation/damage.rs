//! The ways in which a file is damaged.

const BLOCK_BYTES: usize = 4096;

/// A way to corrupt a file. Byte positions are taken modulo the file's used length.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Damage {
    Missing,
    Truncated(usize),
    ZeroedBlock(usize),
    FlippedByte(usize),
    /// Flips the last nonzero byte. In a log file, that corrupts the last synced entry.
    FlippedLastByte,
    OlderCopy,
}

pub(crate) const FILES: [&str; 6] = ["log.0", "log.1", "vote.0", "vote.1", "snapshot.0", "snapshot.1"];

impl Damage {
    pub(crate) fn all_at(at: usize) -> [Self; 6] {
        [
            Self::Missing,
            Self::Truncated(at),
            Self::ZeroedBlock(at),
            Self::FlippedByte(at),
            Self::FlippedLastByte,
            Self::OlderCopy,
        ]
    }

    /// Every kind of damage, at positions in each part of a quorum file.
    pub(crate) fn matrix() -> impl Iterator<Item = Self> {
        let flips = [7, 8, 16, 520, 1032, 4096, 4300].map(Self::FlippedByte);
        let others =
            [Self::Truncated(100), Self::Truncated(4097), Self::ZeroedBlock(4096), Self::ZeroedBlock(8192)];
        Self::all_at(0).into_iter().chain(flips).chain(others)
    }

    /// Corrupts a file's `bytes`. Returns the new contents, or `None` if the file is to be deleted.
    pub(crate) fn apply(self, mut bytes: Vec<u8>, older: Option<&Vec<u8>>) -> Option<Vec<u8>> {
        let used = bytes.iter().rposition(|byte| *byte != 0)? + 1;
        match self {
            Self::Missing => return None,
            Self::Truncated(at) => bytes.truncate(at % used),
            Self::ZeroedBlock(at) => bytes.chunks_mut(BLOCK_BYTES).nth(at % used / BLOCK_BYTES)?.fill(0),
            Self::FlippedByte(at) => bytes[at % used] ^= 4,
            Self::FlippedLastByte => bytes[used - 1] ^= 4,
            Self::OlderCopy => return older.cloned(),
        }
        Some(bytes)
    }
}
