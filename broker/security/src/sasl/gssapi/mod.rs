//! GSSAPI (RFC 4752) through MIT Kerberos, which is loaded when a listener or a login needs it.

mod client;
mod context;
mod credential;
mod library;
mod replay;
mod rules;
mod server;

pub(super) use client::client;
pub use rules::NameRules;
pub(super) use server::server;

/// The offer and the choice of "no security layer", without a buffer size. Kafka uses no other layer.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Whether an unwrapped offer or choice includes "no security layer".
fn allows_no_layer(message: &[u8]) -> bool {
    matches!(message, [layers, _, _, _, ..] if layers & 1 == 1)
}
