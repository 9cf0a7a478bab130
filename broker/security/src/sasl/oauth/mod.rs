//! OAUTHBEARER (RFC 7628) with signed JSON Web Tokens.

mod claims;
mod client;
mod encoding;
mod endpoint;
mod key_cache;
mod key_set;
mod login;
mod refreshed;
mod server;
mod token;
mod validator;

pub(super) use client::client;
pub use endpoint::{Http, HttpRequest};
pub(super) use server::server;

/// The separator of a message's key-value pairs.
const SEPARATOR: char = '\x01';
