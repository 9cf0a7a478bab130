//! The byte layout of the quorum's files and RPCs, without I/O. `docs/reference/quorum-format.md` specifies
//! it.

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
    postcard::to_allocvec(value).unwrap_or_default()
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
