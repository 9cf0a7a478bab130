//! Kafka's protocol: frames, requests, record batches as opaque bytes, and the records of metadata and
//! coordinators.

pub mod address;
pub mod batch;
pub mod client;
pub mod frame;
pub mod guard;
pub mod ids;
pub mod messages;
pub mod properties;
pub mod records;
pub mod reply;
pub mod request;
pub mod shape;
pub mod share;
pub mod splice;
