//! SCRAM users and delegation tokens on a running node.

pub(crate) mod server;
mod tokens;
mod users;
