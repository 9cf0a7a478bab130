//! Tests how an operator recovers controllers whose metadata directories are lost, damaged or stalled.

mod bootstrap;
mod repair;
mod server;
