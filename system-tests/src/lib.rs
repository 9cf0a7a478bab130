//! Runs clusters on full and faulty disks, and checks what their clients saw.

mod action;
pub mod backend;
pub mod bench;
pub mod chaos;
pub mod check;
pub mod cli;
pub mod cluster;
mod conformance;
pub mod operator;
mod plan;
pub mod report;
pub mod sabotage;
pub mod scenario;
mod scenarios;
mod session;
pub mod soak;
pub mod step;
pub mod target;
pub mod view;
pub mod wait;
pub mod workload;
