//! Someone stops a node while another one is down, as an update does that does not look.

use std::time::Duration;

use rustix::process::Signal;

use crate::cluster::{Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::wait::{self, Probe};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "needed-node",
    shows: "A node delays its shutdown until min.insync.replicas is met without it, so producers see no \
            error.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    stage.create(&cluster, &NewTopic::new("orders", vec![vec![1, 2, 3]]).config("min.insync.replicas", 2))?;
    let orders = stage.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("orders", 1) })?;
    stage.progress("the producers are at work", &orders, 200)?;
    stage.step("kill node 3", || {
        cluster.node(3)?.kill();
        Ok(())
    })?;
    stage.partitions("it is out of sync", &cluster, "orders", |partition| !partition.in_sync.contains(&3))?;
    stage.step("ask node 2 to stop", || {
        cluster.node(2)?.signal(Signal::TERM);
        Ok(())
    })?;
    wait::pause(Duration::from_secs(3));
    stage.progress("the producers continue", &orders, 200)?;
    stage.step("start node 3", || cluster.node(3)?.start())?;
    stage.until("node 2 stops", || {
        Ok(Probe::holds(!cluster.node(2)?.is_running(), || "it runs".to_owned()))
    })?;
    stage.progress("the producers continue", &orders, 200)?;
    let orders = orders.stop();
    stage.step("start node 2", || cluster.node(2)?.start())?;
    stage.partitions("all replicas are in sync", &cluster, "orders", PartitionView::is_whole)?;
    stage.verify(&cluster, orders, Vec::new()).map(drop)
}
