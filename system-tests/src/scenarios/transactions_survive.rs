//! Transactions and a consumer group while nodes fill up and are killed.

use anyhow::Context as _;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::{Group, Load};
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "transactions-survive",
    shows: "While one node is full and another is killed, transactions stay atomic, aborted ones are never \
            read, and a consumer group misses nothing.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(512 * MIB))?;
    context.create(&cluster, &NewTopic::on_three_nodes("ledger"))?;
    let load =
        Load { producers: 2, record_bytes: 1 << 10, transaction_records: Some(20), ..Load::new("ledger", 3) };
    let ledger = context.load(&cluster, &Load { records_per_second: Some(400), ..load })?;
    let group = Group::start(&cluster.bootstrap(), "billing", "ledger", 2, context.clock())?;
    context.progress("transactions go through", &ledger, 400)?;

    let disk = |cluster: &crate::cluster::Cluster, fill: bool| {
        let disk =
            cluster.nodes().first().and_then(|node| node.directories.first()).context("no directory")?;
        if fill { disk.fill() } else { disk.unfill() }
    };
    context.step("fill node 1's directory", || disk(&cluster, true))?;
    context.partitions("node 1 leads nothing", &cluster, "ledger", |partition| {
        partition.is_led() && partition.leader != Some(1)
    })?;
    context.progress("transactions go through", &ledger, 400)?;
    context.step("give the space back", || disk(&cluster, false))?;
    context.partitions("node 1 is in sync again", &cluster, "ledger", PartitionView::is_whole)?;

    context.step("kill node 2", || {
        cluster.node(2)?.kill();
        Ok(())
    })?;
    context.progress("transactions go through", &ledger, 400)?;
    context.step("start node 2", || {
        cluster.node(2)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.partitions("node 2 is in sync again", &cluster, "ledger", PartitionView::is_whole)?;
    context.verify_with_groups(&cluster, ledger.stop(), vec![group])?;
    context.finish(&cluster)
}
