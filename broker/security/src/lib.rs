//! Authentication and authorization, without network I/O.

pub mod acl;
mod principal;
pub mod sasl;
pub mod tls;

pub use principal::Principal;
