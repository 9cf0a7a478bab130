//! A block of a closed segment is zeroed while the partition leader is running.

use anyhow::ensure;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "damaged-segment",
    shows: "A zeroed block in a closed segment costs consumers no record: the leader reports it and repairs it from another replica.",
    tier: Tier::Default,
    play: run,
};

const CHECKSUM: &str = "cat orders-0/*.log | cksum";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1))?;
    context.create(&cluster, &NewTopic::new(ORDERS, vec![vec![1, 2, 3]]))?;
    let written = context.write(&cluster, ORDERS, 800)?;
    let disk = cluster.disk(1, 0)?;
    let checksum = disk.output(CHECKSUM)?;
    let segment = disk.output("ls orders-0/*.log | sed -n 2p")?;
    context.step("zero a block of the second segment", || {
        disk.shell(&format!("dd if=/dev/zero of={segment} bs=4096 count=1 conv=notrunc"))
    })?;
    context.verify_from_zero(&cluster, written)?;
    context.until("the replica has its original bytes", || {
        Ok(Probe::holds(disk.output(CHECKSUM)? == checksum, || "its checksum differs".into()))
    })?;
    ensure!(cluster.node(1)?.log().contains(&segment), "node 1 did not log the damage in {segment}");
    context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    context.finish(&cluster)
}
