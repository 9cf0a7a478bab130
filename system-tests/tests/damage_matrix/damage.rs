//! The ways in which a file can be damaged. The tests apply each one to every kind of file.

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

    /// Returns the file's contents after this damage, or `None` to delete the file. `older` holds the file's
    /// earlier versions, oldest first. An empty file, or one with no earlier version, may come back unchanged.
    pub(crate) fn apply(self, intact: &[u8], older: &[&[u8]]) -> Option<Vec<u8>> {
        let mut bytes = intact.to_vec();
        match (self, middle(intact, older.last().copied())) {
            (Self::Missing, _) => return None,
            (Self::Empty, _) => bytes.clear(),
            (Self::OlderCopy, _) => bytes = older.first().unwrap_or(&intact).to_vec(),
            _ if intact.is_empty() => {}
            (Self::Truncated, at) => bytes.truncate(at),
            (Self::ZeroedBlock, at) => bytes.chunks_mut(BLOCK_BYTES).nth(at / BLOCK_BYTES).unwrap().fill(0),
            (Self::FlippedByte, at) => bytes[at] ^= 1,
        }
        Some(bytes)
    }
}

/// Picks the offset to damage: the middle of the file's live data. For a preallocated file that is overwritten in
/// place, only blocks that changed since the `previous` version count as live.
fn middle(bytes: &[u8], previous: Option<&[u8]>) -> usize {
    let zeros = vec![0; bytes.len()];
    let base = previous.filter(|previous| previous.len() == bytes.len()).unwrap_or(&zeros);
    let blocks = bytes.chunks(BLOCK_BYTES).zip(base.chunks(BLOCK_BYTES)).zip((0..).step_by(BLOCK_BYTES));
    let changed = blocks.filter(|((block, base), _)| block != base && **block != [0; BLOCK_BYTES]);
    let positions = changed.flat_map(|((block, _), start)| start..start + block.len());
    let used: Vec<_> = positions.filter(|at| bytes[*at] != 0 && bytes[*at] != base[*at]).collect();
    used.get(used.len() / 2).copied().unwrap_or(0)
}
