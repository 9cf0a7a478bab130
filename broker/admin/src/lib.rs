//! An admin client for Kafka's public APIs, and the commands that use it.

// The print macros of `anstream` ignore a closed pipe, so a command finishes its work and keeps its exit code.
#[macro_use(eprint, eprintln, print, println)]
extern crate anstream;

pub mod balance;
pub mod client;
pub mod commands;
pub mod terminal;
