//! Defines the `flood` topic and its producer workload, whose purpose is to fill the brokers' disks.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;

pub(crate) const FLOOD: &str = "flood";
const PARTITIONS: i32 = 3;

/// The topic that fills the disks, replicated to all `nodes`.
#[must_use]
pub fn flood(nodes: u8) -> NewTopic {
    let ids: Vec<_> = (1..=i32::from(nodes)).collect();
    NewTopic::new(FLOOD, vec![ids; 3]).config("min.insync.replicas", 1)
}

/// The load on the [`flood()`] topic. It is not idempotent, because idempotent producers may fail when the
/// topic is recreated.
#[must_use]
pub fn flooding() -> Load {
    let load = Load { records_per_second: Some(300), ..Load::new(FLOOD, PARTITIONS) };
    load.client("enable.idempotence", "false")
}
