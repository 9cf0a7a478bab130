//! The columns of the matrix.

const BLOCK_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    Missing,
    Empty,
    Truncated,
    ZeroedBlock,
    FlippedByte,
    OlderCopy,
}

impl Damage {
    pub(crate) const ALL: [Self; 6] =
        [Self::Missing, Self::Empty, Self::Truncated, Self::ZeroedBlock, Self::FlippedByte, Self::OlderCopy];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Empty => "empty",
            Self::Truncated => "truncated",
            Self::ZeroedBlock => "zeroed-block",
            Self::FlippedByte => "flipped-byte",
            Self::OlderCopy => "older-copy",
        }
    }

    /// The damaged contents, or `None` for a missing file. An empty file, or one without an older version, may stay as it is.
    pub(crate) fn apply(self, intact: &[u8], older: Option<&[u8]>) -> Option<Vec<u8>> {
        let mut bytes = intact.to_vec();
        match (self, middle(intact)) {
            (Self::Missing, _) => return None,
            (Self::Empty, _) => bytes.clear(),
            (Self::OlderCopy, _) => bytes = older.unwrap_or(intact).to_vec(),
            _ if intact.is_empty() => {}
            (Self::Truncated, at) => bytes.truncate(at),
            (Self::ZeroedBlock, at) => bytes.chunks_mut(BLOCK_BYTES).nth(at / BLOCK_BYTES).unwrap().fill(0),
            (Self::FlippedByte, at) => bytes[at] ^= 1,
        }
        Some(bytes)
    }
}

/// The position of the median non-zero byte. The arithmetic middle of a preallocated file would be padding.
fn middle(bytes: &[u8]) -> usize {
    let blocks = bytes.chunks(BLOCK_BYTES).enumerate().filter(|(_, block)| **block != [0; BLOCK_BYTES]);
    let positions = blocks.flat_map(|(index, block)| (index * BLOCK_BYTES..).zip(block));
    let used: Vec<_> = positions.filter(|(_, byte)| **byte != 0).map(|(at, _)| at).collect();
    used.get(used.len() / 2).copied().unwrap_or(0)
}
