//! The SASL mechanisms, driven without a network.

pub(crate) mod fixture;
mod kerberos;
mod oauth;
mod parsers;
mod plain;
pub(crate) mod provider;
mod scram;
mod settings;
