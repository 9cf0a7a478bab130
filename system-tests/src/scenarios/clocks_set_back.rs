//! The wall clock jumps, while the monotonic clock is unaffected.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "clocks-set-back",
    shows: "Setting clocks back by an hour, on one node and then on all, changes neither the leaders nor \
            the records, also across a restart. Groups and transactions go on after a start with a wrong time.",
    tier: Tier::Long,
    play: run,
};

const HOUR_S: i64 = 3600;

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { clocks: true, ..Layout::new(3, 1) }.directory_bytes(256 * MIB);
    let mut cluster = context.cluster(&layout)?;
    // Use LogAppendTime, so that the timestamps used by retention come from the brokers' shifted clocks.
    let topic = NewTopic::on_three_nodes(ORDERS)
        .config("message.timestamp.type", "LogAppendTime")
        .config("retention.ms", 24 * HOUR_S * 1000);
    let orders = Orders::start(context, &cluster, &topic, &Orders::light_load())?;

    for (nodes, ahead_s) in
        [(&[1][..], -HOUR_S), (&[2, 3], -HOUR_S), (&[1], HOUR_S), (&[1, 2, 3], -2 * HOUR_S)]
    {
        set(context, &cluster, nodes, ahead_s)?;
        orders.go_on(context, 600)?;
        context.partitions("the leaders are unchanged", &cluster, ORDERS, |partition| {
            partition.is_whole() && partition.leader == partition.replicas.first().copied()
        })?;
    }
    context.step("kill node 1 and start it", || {
        cluster.node(1)?.kill();
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    orders.go_on(context, 300)?;
    orders.verify(context, &cluster)?;

    correct_after_start(context, &mut cluster)?;
    context.finish(&cluster)
}

/// Restarts the nodes with their clocks set further ahead than timestamp validation allows, then corrects the clocks.
fn correct_after_start(context: &TestContext, cluster: &mut Cluster) -> anyhow::Result<()> {
    set(context, cluster, &[1, 2, 3], 3 * HOUR_S)?;
    context.kill_all(cluster)?;
    context.create(cluster, &NewTopic::on_three_nodes("payments"))?;
    let load =
        Load { transaction_records: Some(10), records_per_second: Some(200), ..Load::new("payments", 3) };
    let payments = context.load(cluster, &load)?;
    context.progress("transactions are committed", &payments, 100)?;

    set(context, cluster, &[1, 2, 3], 0)?;
    context.progress("transactions continue", &payments, 600)?;
    context.until("an offset is committed", || {
        Ok(Probe::Ready(cluster.operator().commit_offsets("audit", ("payments", 3), 1, "")?))
    })?;
    context.verify(cluster, payments.stop(), Vec::new()).map(drop)
}

/// Shifts the nodes' clocks. This takes effect within a second, so there is no need to wait for it.
fn set(context: &TestContext, cluster: &Cluster, nodes: &[i32], ahead_s: i64) -> anyhow::Result<()> {
    context.step(&format!("the clocks of nodes {nodes:?} are {ahead_s} s ahead"), || {
        let mut set = cluster.nodes().iter().filter(|node| nodes.contains(&node.id));
        set.try_for_each(|node| node.set_clock(ahead_s))
    })
}
