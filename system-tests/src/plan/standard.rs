//! The workloads of the console and of `steps.json` files. Their topic `flood` fills the brokers' disks.

use super::{ClusterShape, Consumer, Plan, Producer};
use crate::clients::operator::NewTopic;
use crate::clients::workload::{GroupType, Load};
use crate::cluster::MIB;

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

/// Builds a plan with the standard workloads used by the `chaos` command and by `steps.json` files: idempotent
/// producers with a consumer group, transactional producers, and a topic whose purpose is to fill the disks.
pub(crate) fn standard_plan(name: &str, cluster: ClusterShape) -> Plan {
    let mut plan = Plan::new(name, cluster);
    // Let a node start even if its disk is too full to create the ballast file, which reserves emergency space. The
    // log directory then starts as saturated (full).
    plan.broker.insert("log.dir.ballast.startup.failure".into(), "saturate".into());

    let topic = |name| {
        let topic = NewTopic::spread(name, 3, cluster.nodes.into());
        topic.config("min.insync.replicas", cluster.nodes.min(2)).config("retention.bytes", 8 * MIB)
    };
    plan.topics = vec![topic("orders"), topic("ledger"), flood(cluster.nodes)];

    let orders = Load { records_per_second: Some(300), record_bytes: 4 << 10, ..Load::new("orders", 3) };
    let ledger = Load {
        records_per_second: Some(200),
        record_bytes: 1 << 10,
        transaction_records: Some(20),
        ..Load::new("ledger", 3)
    };
    let loads = [(orders, true), (ledger, true), (flooding(), false)];
    plan.producers = loads.map(|(load, check)| Producer { check, ..Producer::new(load) }).into();

    plan.consumers = vec![Consumer {
        group: "billing".into(),
        topic: "orders".into(),
        members: 2,
        kind: GroupType::Classic,
        autostart: true,
    }];
    plan
}
