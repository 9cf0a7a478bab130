//! An admin client for Kafka's public APIs, and the commands that use it.

// It comes first, so that its print macros replace the standard ones in the other modules.
#[macro_use]
pub mod terminal;

pub mod balance;
pub mod client;
pub mod commands;
pub mod loss;
