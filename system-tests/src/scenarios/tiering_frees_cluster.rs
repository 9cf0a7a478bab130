//! Tiered storage is enabled on a full cluster.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB, StoreKind};
use crate::scenario::{PADDING, Scenario, TestContext, Tier, TieredCluster};
use crate::wait::Probe;

pub(crate) const DIRECTORY: Scenario = Scenario {
    name: "tiering-frees-cluster",
    shows: "Three full nodes come back online when they are restarted with a store and their topics are tiered, \
            although every record is in an active segment. Producers resume, and nothing is lost.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(crate) const S3: Scenario = Scenario {
    name: "tiering-frees-cluster-s3",
    shows: "As tiering-frees-cluster, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

const ENABLE: &str = "remote.log.storage.system.enable";

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    // Raise the remote storage timeout, because three nodes upload their whole logs at once, which is slow on a
    // busy machine.
    let layout = Layout::new(3, 1).property("remote.log.storage.request.timeout.ms", 30_000);
    let tiered =
        &mut context.tiered_cluster(layout.directory_bytes(40 * MIB).property(ENABLE, false), kind)?;
    let TieredCluster { cluster, .. } = tiered;
    context.create(cluster, &NewTopic::on_three_nodes("orders").config("segment.bytes", 1024 * MIB))?;
    let load = Load { records_per_second: Some(600), ..Load::new("orders", 3) };
    let producers = context.fill_every_node(cluster, &load)?;

    for node in 1..=3 {
        context.stop(cluster, node)?;
        cluster.node(node)?.configure(ENABLE, Some("true"))?;
        context.start(cluster, node)?;
    }
    let operator = cluster.operator();
    context.until("enable tiering", || {
        let enable = |topic| operator.configure_topic(topic, &[("remote.storage.enable", "true")]);
        Ok(Probe::Ready(["orders", PADDING].into_iter().try_for_each(enable)?))
    })?;
    context.is_offloaded(cluster, "orders")?;
    context.progress("the producers resume", &producers, 600)?;
    let written = producers.stop();
    context.has_space("every replica is in sync and has space", cluster, "orders")?;
    context.verify_from_zero(cluster, written.clone())?;
    context.kill_all(cluster)?;
    context.verify_from_zero(cluster, written)?;
    context.finish(cluster)
}
