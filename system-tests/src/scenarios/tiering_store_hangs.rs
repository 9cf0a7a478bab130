//! The remote store is down until the disks fill.

use super::shared::{are_saturated, is_offloaded, progress, reports, run_tiered};
use crate::cluster::StoreKind;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const DIRECTORY: Scenario = Scenario {
    name: "tiering-store-hangs",
    shows: "While the remote store hangs, producers go on until the disks are full, and metrics show the cause. When \
            it responds again, the cluster recovers by itself and no record is lost.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(super) const S3: Scenario = Scenario {
    name: "tiering-store-hangs-s3",
    shows: "As tiering-store-hangs, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

const PLAN: &str = "
    cluster.directory_size = '40MiB'
    topic = [{ name = 'orders', config = { min.insync.replicas = 2, remote.storage.enable = true, local.retention.bytes = 1 } }]
    producer = [{ topic = 'orders', rate = 400, record_size = '16KiB' }]
    step = [{ wait = 'progress', topic = 'orders', records = 400 }]";

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    run_tiered(context, Run::parse(PLAN)?, kind, |session, store| {
        is_offloaded(session, "orders")?;

        // Pause the producers until tiering has freed local space. Otherwise the disks could fill before the check that
        // writes continue while the remote store hangs.
        session.producers("orders")?.set_paused(true);
        session.step("wait = 'used-below', node = 'all', size = '20MiB', label = 'the space is back'")?;
        context.step("the store hangs", || store.set_hung(true))?;
        session.producers("orders")?.set_paused(false);
        let filled = progress(session, "orders", 400)
            .and_then(|()| reports(session, "plimsoll_remote_storage_up 0"))
            .and_then(|()| are_saturated(session, 2));

        // End the remote store's hang before returning any error from the checks above. A node that is blocked in a call
        // to the hung store cannot be killed, so teardown would hang.
        context.step("the store responds", || store.set_hung(false))?;
        filled?;
        progress(session, "orders", 1200)?;

        session.step("do = 'stop-producer', topic = 'orders'")?;
        session.step("wait = 'has-space', topic = 'orders'")?;
        reports(session, "plimsoll_remote_storage_up 1")
    })
}
