//! The remote store is down until the disks fill.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Layout, MIB, StoreKind};
use crate::scenario::{Scenario, TestContext, Tier, TieredCluster};
use crate::wait::Probe;

pub(crate) const DIRECTORY: Scenario = Scenario {
    name: "tiering-store-hangs",
    shows: "While the remote store hangs, producers go on until the disks are full, and metrics show the cause. When \
            it responds again, the cluster recovers by itself and no record is lost.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(crate) const S3: Scenario = Scenario {
    name: "tiering-store-hangs-s3",
    shows: "As tiering-store-hangs, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    let tiered = &mut context.tiered_cluster(Layout::new(3, 1).directory_bytes(40 * MIB), kind)?;
    let TieredCluster { cluster, store } = tiered;
    context.create(cluster, &NewTopic::on_three_nodes("orders").tiered())?;
    let producers =
        context.load(cluster, &Load { records_per_second: Some(400), ..Load::new("orders", 3) })?;
    context.progress("records are written", &producers, 400)?;
    context.is_offloaded(cluster, "orders")?;

    // Pause the producers until tiering has freed local space. Otherwise the disks could fill before the check that
    // writes continue while the remote store hangs.
    producers.set_paused(true);
    context.space_is_back(cluster, 20 * MIB)?;
    context.step("the store hangs", || store.set_hung(true))?;
    producers.set_paused(false);
    let filled = (|| {
        context.progress("the producers continue", &producers, 400)?;
        context.metric_is(cluster, 1, "remote_storage_up", 0)?;
        context.until("two nodes are full", || {
            let states = cluster.nodes().iter().flat_map(|node| Cluster::states_at(node.address.ip()));
            let full = states.filter(|(_, state)| state == "saturated").count();
            Ok(Probe::holds(full >= 2, || format!("{full} are")))
        })
    })();

    // End the remote store's hang before returning any error from the checks above. A node that is blocked in a call
    // to the hung store cannot be killed, so teardown would hang.
    context.step("the store responds", || store.set_hung(false))?;
    filled?;
    context.progress("the producers resume", &producers, 1200)?;

    let written = producers.stop();
    context.has_space("every replica is in sync and has space", cluster, "orders")?;
    context.metric_is(cluster, 1, "remote_storage_up", 1)?;
    context.verify_from_zero(cluster, written)?;
    context.finish(cluster)
}
