//! A rolling upgrade from the previous release.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "upgrade-under-load",
    shows: "Nodes are upgraded one by one from an older binary (`--upgrade-from`) under producers, transactions and a consumer group; each mix of versions elects controllers and changes topics.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    let load = Load { record_bytes: 1 << 10, ..Orders::load() };
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &load)?;
    context.create(&cluster, &NewTopic::on_three_nodes("ledger"))?;
    let ledger =
        context.load(&cluster, &Load { topic: "ledger".into(), transaction_records: Some(10), ..load })?;

    let recovers = |cluster: &Cluster| {
        for topic in [ORDERS, "ledger", "__consumer_offsets", "__transaction_state"] {
            context.partitions(&format!("{topic} is in sync"), cluster, topic, PartitionView::is_whole)?;
        }
        orders.go_on(context, 100)?;
        context.progress("transactions go on", &ledger, 50)?;
        context.quorum_in_sync(cluster)
    };
    recovers(&cluster)?;

    for node in 1..=3 {
        let topic = format!("scratch{node}");
        context.create(&cluster, &NewTopic::spread(&topic, 1, 3))?;
        context.write(&cluster, &topic, 10)?;
        context.step(&format!("upgrade node {node}"), || {
            cluster.node(node)?.upgrade(TIMEOUT)?;
            cluster.wait_until_ready()
        })?;
        let controller = recovers(&cluster)?;
        context.step(&format!("delete {topic}"), || Ok(cluster.operator().delete_topic(&topic)?))?;
        context.stop(&mut cluster, controller)?;
        context.start(&mut cluster, controller)?;
        recovers(&cluster)?;
    }

    for node in 1..=3 {
        context.on_disk(
            &format!("node {node} has freed the deleted topics"),
            &cluster,
            node,
            "! ls -d scratch*",
        )?;
    }
    context.verify_from_zero(&cluster, ledger.stop())?;
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}
