//! TLS and the SASL phase of connections, against `plimsoll server` processes.

pub(crate) mod authority;
mod cluster;
mod listeners;
mod reload;
mod server;
mod sessions;
mod start_up;
