//! Runs clusters on full and faulty disks, and checks what their clients saw.

// Use anstream's print macros, which ignore a closed pipe, so that a command finishes its work and keeps its exit
// code.
#[macro_use(eprintln, print, println)]
extern crate anstream;

pub mod bench;
pub mod chaos;
pub mod check;
pub mod cli;
pub mod clients;
pub mod cluster;
mod conformance;
mod deprecated;
pub mod engine;
mod plan;
mod protocol;
mod proxy;
pub mod report;
pub mod scenarios;
pub mod soak;
pub mod testbed;
pub mod wait;

pub use deprecated::modules::*;
