//! Logins, SCRAM users and delegation tokens on a running node.

mod deadline;
pub(crate) mod server;
mod tokens;
mod users;
