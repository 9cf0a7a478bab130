//! Key stores, certificates and principals. The stores are made by the `openssl` command.

mod handshakes;
mod principals;
mod stores;
pub(crate) mod support;
