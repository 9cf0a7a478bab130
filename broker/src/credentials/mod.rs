//! Manages SCRAM users and delegation tokens, and performs I/O for the SASL mechanisms in the `security` crate.

pub(crate) mod bootstrap;
mod http;
mod login;
mod steps;
mod store;
pub(crate) mod tokens;
pub(crate) mod users;

pub(crate) use login::{command_client, node_client, sasl_server};
pub(crate) use steps::{client_step, server_step};
pub(crate) use store::CredentialStore;
