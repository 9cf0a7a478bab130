//! Tests the group and transaction coordinators while every disk stays full.

use std::ops::Range;

use anyhow::ensure;

use crate::clients::operator::NewTopic;
use crate::clients::workload::{Group, Load, OpenTransactions};
use crate::cluster::{Cluster, Disk, Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-commits",
    shows: "With every disk of three nodes full, open transactions end, groups rebalance, and offset commits \
            of several times the reserve's size survive a power loss. Without a reserve they fail retriably.",
    tier: Tier::Long,
    play: run,
};

const PARTITIONS: i32 = 12;
const METADATA_BYTES: usize = 4000;
/// The number of offset commits in each of the test's two phases. In total they write more than twice the size of the
/// ballast, the file that the broker deletes to make room on a full disk, so they succeed only if the broker reclaims
/// the space of older commits.
const COMMITS: i64 = 200;

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { power_loss: true, ..Layout::new(3, 1) }
        .directory_bytes(32 * MIB)
        .property("min.insync.replicas", 2)
        .property("transaction.state.log.min.isr", 2)
        .property("offsets.topic.segment.bytes", 100 * MIB);
    let mut cluster = context.cluster(&layout)?;
    context.create(&cluster, &NewTopic::spread("ledger", 1, 3))?;
    context.create(&cluster, &NewTopic::spread("orders", PARTITIONS, 3))?;
    let open = context.step("open two transactions", || {
        OpenTransactions::begin(&cluster.bootstrap(), "ledger", context.clock())
    })?;
    let load = Load { records_per_second: Some(600), ..Load::new("orders", PARTITIONS) };
    let orders = context.fill_every_node(&cluster, &load)?.abandon();
    let ledger = context.step("abort one and commit the other", || open.end())?;

    let group = Group::start(&cluster.bootstrap(), "billing", "orders", 2, context.clock())?;
    commit(context, &cluster, 0..COMMITS)?;
    let coordinator = cluster.operator().group_coordinator("audit")?;
    context.power_cycle(&mut cluster, coordinator)?;
    has_committed(context, &cluster, COMMITS - 1)?;
    commit(context, &cluster, COMMITS..2 * COMMITS)?;
    context.group_catches_up(&group, &orders)?;
    let read = group.stop();

    let disks = || cluster.nodes().iter().flat_map(|node| &node.directories);
    context.until("without a reserve, a commit fails with a retriable error", || {
        // Fill the disks again before every attempt, because compaction may have freed enough space for the commit to
        // succeed.
        disks().try_for_each(Disk::fill)?;
        let result = cluster.operator().commit_offsets("audit", ("orders", 1), 2 * COMMITS - 1, "");
        let code = result.err().and_then(|error| error.code());
        ensure!(code.is_none_or(|code| code.is_retriable()), "it fails with {code:?}");
        Ok(Probe::holds(code.is_some(), || "it is accepted".into()))
    })?;
    context.step("give the reserve back", || disks().try_for_each(Disk::unfill))?;
    commit(context, &cluster, 2 * COMMITS..2 * COMMITS + 1)?;
    context.kill_all(&mut cluster)?;
    has_committed(context, &cluster, 2 * COMMITS)?;
    context.is_full("the disks are still full", &cluster, "orders")?;
    context.verify_from_zero(&cluster, ledger)?;
    context.verify(&cluster, orders, read)?;
    context.finish(&cluster)
}

/// Commits each offset in turn, and retries as a client does.
fn commit(context: &TestContext, cluster: &Cluster, offsets: Range<i64>) -> anyhow::Result<()> {
    let operator = cluster.operator();
    let metadata = "m".repeat(METADATA_BYTES);
    let mut next = offsets.start;
    context.until(&format!("commit the offsets {offsets:?}"), || {
        while next < offsets.end {
            operator.commit_offsets("audit", ("orders", PARTITIONS), next, &metadata)?;
            next += 1;
        }
        Ok(Probe::Ready(()))
    })
}

fn has_committed(context: &TestContext, cluster: &Cluster, offset: i64) -> anyhow::Result<()> {
    context.until(&format!("the committed offset is {offset}"), || {
        let committed = cluster.operator().committed_offsets("audit", "orders")?;
        let is_kept = committed.values().filter(|found| **found == offset).count() == PARTITIONS as usize;
        Ok(if is_kept { Probe::Ready(()) } else { Probe::Hopeless(format!("{committed:?}")) })
    })
}
