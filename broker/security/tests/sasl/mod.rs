//! The SASL mechanisms, driven without a network.

mod fixture;
mod kerberos;
mod oauth;
mod parsers;
mod plain;
mod provider;
mod scram;
mod settings;
