//! A rolling upgrade from the previous release.

use crate::cluster::{Cluster, Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{ORDERS, Orders, Scenario, Stage, Tier};
use crate::wait::PATIENCE;
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "upgrade-under-load",
    shows: "Nodes are upgraded one by one from an older binary (`--upgrade-from`) under producers, transactions and a consumer group; each mix of versions elects controllers and changes topics.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    let load = Load { record_bytes: 1 << 10, ..Orders::load() };
    let orders = Orders::start(stage, &cluster, &NewTopic::on_three_nodes(ORDERS), &load)?;
    stage.create(&cluster, &NewTopic::on_three_nodes("ledger"))?;
    let ledger =
        stage.load(&cluster, &Load { topic: "ledger".into(), transaction_records: Some(10), ..load })?;
    let recovers = |cluster: &Cluster| {
        for topic in [ORDERS, "ledger", "__consumer_offsets", "__transaction_state"] {
            stage.partitions(&format!("{topic} is in sync"), cluster, topic, PartitionView::is_whole)?;
        }
        orders.go_on(stage, 100)?;
        stage.progress("transactions go on", &ledger, 50)?;
        stage.quorum_in_sync(cluster)
    };
    recovers(&cluster)?;
    for node in 1..=3 {
        let topic = format!("scratch{node}");
        stage.create(&cluster, &NewTopic::spread(&topic, 1, 3))?;
        stage.write(&cluster, &topic, 10)?;
        stage.step(&format!("upgrade node {node}"), || {
            cluster.node(node)?.upgrade(PATIENCE)?;
            cluster.wait_until_ready()
        })?;
        let controller = recovers(&cluster)?;
        stage.step(&format!("delete {topic}"), || Ok(cluster.operator().delete_topic(&topic)?))?;
        stage.stop(&mut cluster, controller)?;
        stage.start(&mut cluster, controller)?;
        recovers(&cluster)?;
    }
    for node in 1..=3 {
        stage.on_disk(
            &format!("node {node} has freed the deleted topics"),
            &cluster,
            node,
            "! ls -d scratch*",
        )?;
    }
    stage.verify_from_zero(&cluster, ledger.stop())?;
    orders.verify(stage, &cluster)
}
