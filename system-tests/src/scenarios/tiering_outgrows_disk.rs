//! Tests that tiered storage lets a topic grow far larger than the local disk.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB, StoreKind};
use crate::scenario::{Scenario, TestContext, Tier, TieredCluster};

pub(crate) const DIRECTORY: Scenario = Scenario {
    name: "tiering-outgrows-disk",
    shows: "With tiered storage, a node takes ten times its disk in transactions. Consumers read every committed one \
            and no aborted one, also after a kill of the node and a power loss of the store.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(crate) const S3: Scenario = Scenario {
    name: "tiering-outgrows-disk-s3",
    shows: "As tiering-outgrows-disk, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

const DISK_BYTES: u64 = 24 * MIB;

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    let layout = Layout { ballast_bytes: 2 * MIB, ..Layout::new(1, 1) }.directory_bytes(DISK_BYTES);
    let tiered = &mut context.tiered_cluster(layout, kind)?;
    let TieredCluster { cluster, store } = tiered;
    context.create(cluster, &NewTopic::spread("archive", 2, 1).tiered())?;
    let load = Load { record_bytes: 64 << 10, transaction_records: Some(8), ..Load::new("archive", 2) };
    // Limit the rate, because a producer that outruns the uploads would keep filling the disk and backing off.
    let load = Load { records_per_second: Some(100), ..load }
        .client("message.timeout.ms", "600000")
        .client("transaction.timeout.ms", "600000");
    let producers = context.load(cluster, &load)?;
    for disks in 1..=10 {
        let records = DISK_BYTES / load.record_bytes as u64;
        context.progress(&format!("write {disks} times the size of the disk"), &producers, records)?;
    }
    let written = producers.stop();
    context.verify_from_zero(cluster, written.clone())?;

    context.kill(cluster, 1)?;
    context.step("the store loses its power", || store.lose_power())?;
    context.start(cluster, 1)?;
    context.verify_from_zero(cluster, written)?;
    context.finish(cluster)
}
