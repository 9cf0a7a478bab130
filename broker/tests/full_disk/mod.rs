//! Tests real `plimsoll` processes on full disks, at any free space and any number of partitions.

mod controller;
mod failures;
mod many_partitions;
mod registration;
mod requests;
mod stalled_consumer;
mod sweep;

const BOTH: &str = "broker,controller";
const MIB: u64 = 1 << 20;
