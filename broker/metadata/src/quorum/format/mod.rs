//! The byte layout of the quorum's files and RPCs, without I/O. `docs/reference/quorum-format.md` lists the files.
//!
//! Records are postcard encodings of the types in this module. Each file of a pair has this little-endian layout:
//!
//! ```text
//! 0     header   "plimsol1", generation (u64), value length (u64), CRC-32C of these and the value (u64)
//! 512   mark     "plimsol2", generation (u64), synced bytes of entries (u64), CRC-32C (u64)
//! 1024  witness  an unsynced copy of the log's mark in the vote files, and the reverse
//! 4096  value    the vote, the id of the last purged entry, or the snapshot
//! then  entries  length (u32), CRC-32C of the previous CRC and the entry (u32), entry; the generation seeds the chain
//! ```
//!
//! Version 1 has no marks, witnesses or vote floor. A version digit above 2 is an error. `quorum-checkpoint` has three
//! lines: `0`, the last applied index, and their CRC-32C. It is not synced, and is ignored if it is damaged.
//!
//! RPCs use API key 10000 in Kafka's framing. API version `n` carries format version `n + 1`, negotiated for each
//! connection by ApiVersions. A request starts with the receiver's node id, directory id and cluster id. An empty
//! response is a refusal. A connection begins with a claim of the sender's ids, by API key 10040, if the peer has it.

pub(super) mod frames;
pub(super) mod pair;
pub(super) mod records;
pub(super) mod rpc;

use crc_fast::CrcAlgorithm::Crc32Iscsi;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The newest version of the files and RPCs. Every older version is still read.
pub const FORMAT_VERSION: u8 = 2;

pub(super) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    // Serializing into a `Vec` fails only for sequences of unknown length, which these types do not have.
    postcard::to_vec(value).unwrap_or_default()
}

/// Decodes a value that fills `bytes` exactly.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(value)
}

/// The CRC-32C of `head` followed by `body`.
pub(super) fn checksum(head: &[u8], body: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new(Crc32Iscsi);
    digest.update(head);
    digest.update(body);
    digest.finalize() as u32
}
