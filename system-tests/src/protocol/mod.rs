//! Kafka's protocol: a connection, a codec for record batches, and a codec for every version of every API, driven by
//! Kafka's message definitions. It shares no code with the broker, so that a bug in the broker's codec is not masked
//! by the same bug in the tests.

pub(crate) mod batch;
mod connection;
mod decode;
mod encode;
pub(crate) mod notation;
mod reader;
pub(crate) mod schema;
pub(crate) mod security;
mod socket;
pub(crate) mod typed;

pub use connection::CallError;
pub(crate) use connection::Connection;
pub(crate) use decode::response as decode_response;
pub(crate) use encode::request as encode_request;
pub(crate) use reader::Reader;
pub(crate) use schema::api;
#[cfg(test)]
pub(crate) use schema::apis;
pub(crate) use schema::{Api, Field, Kind, ZERO_UUID};
pub(crate) use socket::Endpoint;
pub(crate) use typed::CLIENT_ID;
