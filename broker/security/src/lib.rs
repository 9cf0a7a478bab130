//! Authentication and authorization, without network I/O.

pub mod acl;
mod der;
pub mod jvm;
mod pattern;
mod principal;
pub mod sasl;
pub mod tls;

pub use principal::Principal;
