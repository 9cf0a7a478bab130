//! A compacted topic whose active segment fills the disks.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-compacts",
    shows: "A compacted topic whose active segment fills three nodes is compacted by itself each time, through a \
            kill and a power loss, and keeps the last record of every key.",
    tier: Tier::Long,
    play: run,
};

/// A number of records that exceeds a directory's capacity.
const MORE_THAN_FITS: u64 = 3_200;

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { power_loss: true, ..Layout::new(3, 1) }.directory_bytes(32 * MIB);
    let mut cluster = context.cluster(&layout)?;
    let accounts = NewTopic::spread("accounts", 1, 3)
        .config("min.insync.replicas", 2)
        .config("cleanup.policy", "compact")
        .config("segment.bytes", 1024 * MIB);
    context.create(&cluster, &accounts)?;
    let load = Load {
        records_per_second: Some(1_200),
        record_bytes: 8 << 10,
        compacted: true,
        ..Load::new("accounts", 1)
    };
    let accounts = context.load(&cluster, &load)?;

    context.directory_state(&mut cluster, 1, "saturated")?;
    context.kill_all(&mut cluster)?;
    context.progress("compaction makes room", &accounts, MORE_THAN_FITS)?;

    let leader = context.replicated_leader(&cluster, "accounts")?;
    context.directory_state(&mut cluster, leader, "saturated")?;
    context.power_cycle(&mut cluster, leader)?;
    context.progress("compaction makes room again", &accounts, MORE_THAN_FITS)?;

    let written = accounts.stop();
    context.has_space("every replica has space and is in sync", &cluster, "accounts")?;
    context.verify(&cluster, written, Vec::new())?;
    context.finish(&cluster)
}
