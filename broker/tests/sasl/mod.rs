//! SCRAM users and delegation tokens on a running node.

mod server;
mod tokens;
mod users;
