//! Record batches in Kafka's wire format. `read` and `write` are the codec. `from_json` and `to_json` translate the
//! notation of the conformance tests.

mod compression;
pub(super) mod from_json;
mod header;
mod read;
pub(super) mod to_json;
mod write;

pub(crate) use compression::Codec;
pub(crate) use read::{Record, batches, last_offset, split};
pub(crate) use write::{NewRecord, encode, replace_records, reverse, set_producer};
