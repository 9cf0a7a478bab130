//! An admin client for Kafka's public APIs, and the commands that use it.

// Use the print macros from `anstream`, which do not panic on a closed pipe. A command whose output is closed can
// then still finish its work and exit with the right code.
#[macro_use(eprint, eprintln, print, println)]
extern crate anstream;

pub mod balance;
pub mod client;
pub mod commands;
pub mod terminal;
