//! Tests that tiered storage lets a topic grow far larger than the local disk.

use super::shared::{progress, run_tiered, start};
use crate::cluster::StoreKind;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const DIRECTORY: Scenario = Scenario {
    name: "tiering-outgrows-disk",
    shows: "With tiered storage, a node takes ten times its disk in transactions. Consumers read every committed one \
            and no aborted one, also after a kill of the node and a power loss of the store.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(super) const S3: Scenario = Scenario {
    name: "tiering-outgrows-disk-s3",
    shows: "As tiering-outgrows-disk, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

/// The number of records that are as large as the disk.
const DISK_RECORDS: u64 = 384;

const PLAN: &str = "
    cluster = { nodes = 1, directory_size = '24MiB' }
    broker.log.dir.ballast.bytes = 2_097_152
    topic = [{ name = 'archive', partitions = 2, config = { remote.storage.enable = true, local.retention.bytes = 1 } }]

    [[producer]]
    topic = 'archive'
    # A producer that outruns the uploads would keep filling the disk and backing off.
    rate = 100
    record_size = '64KiB'
    transaction_records = 8
    config = { message.timeout.ms = 600_000, transaction.timeout.ms = 600_000 }";

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    run_tiered(context, Run::parse(PLAN)?, kind, |session, store| {
        (0..10).try_for_each(|_| progress(session, "archive", DISK_RECORDS))?;
        session.step("do = 'read-back', topic = 'archive'")?;

        session.step("do = 'kill', node = 1")?;
        context.step("the store loses its power", || store.lose_power())?;
        start(session, 1)
    })
}
