//! The framing of log entries: length, checksum, entry.

use super::records::{Entry, LogId, Payload};
use super::{checksum, decode, encode};

const PREFIX_BYTES: usize = 8;
/// The size of an empty record batch.
const BATCH_BYTES_MIN: usize = 61;

/// The end of the framed entries in a log file. Each frame's checksum covers the previous checksum, so stale
/// frames from before the file was rewritten are never read as valid entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub(crate) at: u64,
    checksum: u32,
}

impl End {
    pub(crate) const fn start(generation: u64) -> Self {
        Self { at: 0, checksum: generation as u32 }
    }

    fn after(self, entry: &[u8]) -> Self {
        let at = self.at + (PREFIX_BYTES + entry.len()) as u64;
        Self { at, checksum: checksum(&self.checksum.to_le_bytes(), entry) }
    }
}

/// Encodes `entries` as length-prefixed, checksummed frames to be written at `end`, the current end of the log. The
/// bytes finish with an end-of-log marker, which the next append overwrites. Also returns the new end.
pub(crate) fn write(entries: impl Iterator<Item = Entry>, mut end: End) -> (Vec<u8>, End) {
    let mut bytes = Vec::new();
    for entry in entries {
        let entry = encode(&entry);
        end = end.after(&entry);
        bytes.extend((entry.len() as u32).to_le_bytes());
        bytes.extend(end.checksum.to_le_bytes());
        bytes.extend(entry);
    }
    bytes.extend([0; PREFIX_BYTES]);
    (bytes, end)
}

/// The valid entries at the start of a log.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    pub(crate) entries: Vec<Entry>,
    pub(crate) valid_bytes: u64,
    /// Whether the scan stopped at corruption, rather than at a torn write or the end of the log.
    pub(crate) is_damaged: bool,
}

/// Reads the log entries that follow `purged`, the last entry removed after a snapshot. `synced_bytes` is the length
/// known to be durable: an invalid frame within it is corruption, while one beyond it is a torn write. It is `None`
/// for format version 1, which did not record that length.
pub(crate) fn read(
    mut bytes: &[u8],
    generation: u64,
    purged: Option<LogId>,
    synced_bytes: Option<u64>,
) -> Scan {
    let mut end = End::start(generation);
    let mut entries = Vec::new();
    let mut last = purged;
    while let Some((stored, body, rest)) = split_frame(bytes) {
        let next = end.after(body);
        if next.checksum != stored {
            break;
        }
        let Some(entry) = decode::<Entry>(body) else {
            return Scan { entries, valid_bytes: end.at, is_damaged: true };
        };
        (end, bytes, last) = (next, rest, Some(entry.id));
        entries.push(entry);
    }
    let is_damaged = synced_bytes.map_or_else(|| has_later_entry(bytes, last), |synced| end.at < synced);
    Scan { entries, valid_bytes: end.at, is_damaged }
}

/// Splits the first frame off `bytes`. Returns its checksum, its encoded entry and the remaining bytes.
fn split_frame(bytes: &[u8]) -> Option<(u32, &[u8], &[u8])> {
    let [l0, l1, l2, l3, c0, c1, c2, c3, rest @ ..] = bytes else { return None };
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes([*l0, *l1, *l2, *l3]) as usize)?;
    (!body.is_empty()).then_some((u32::from_le_bytes([*c0, *c1, *c2, *c3]), body, rest))
}

/// Whether the invalid tail of a format version 1 log contains an entry after `last`, which indicates corruption.
fn has_later_entry(tail: &[u8], last: Option<LogId>) -> bool {
    let (term, next) = last.map_or((0, 0), |last| (last.term, last.index + 1));
    if let Some((prefix, body)) = tail.split_first_chunk::<PREFIX_BYTES>()
        && postcard::from_bytes::<LogId>(body).is_ok_and(|id| next > 0 && id.index == next && id.term >= term)
    {
        // The entry after `last` is here, but its frame is invalid. That is corruption unless the frame's length and
        // checksum are all zeros, which is how format version 1 marked a deliberate truncation.
        return *prefix != [0; PREFIX_BYTES];
    }
    let used = tail.iter().rposition(|byte| *byte != 0).unwrap_or_default();
    let mut entries = (0..used).filter_map(|at| {
        let (_, body, _) = split_frame(tail.get(at..)?)?;
        // Try to parse a frame at every byte position. Accept only entries that hold a record batch, because the
        // other kinds are so short that random bytes could pass for one. Parse into a borrowed slice first to avoid
        // copying each candidate.
        let (_, rest) = postcard::take_from_bytes::<(LogId, u8, i64, &[u8])>(body).ok()?;
        (rest.is_empty() && body.len() > BATCH_BYTES_MIN).then(|| decode::<Entry>(body))?
    });
    entries.any(|Entry { id, payload }| {
        matches!(payload, Payload::Batch { .. }) && id.index >= next && id.term >= term
    })
}
