//! Tests the group and transaction coordinators while every disk stays full.

use std::ops::Range;

use anyhow::ensure;

use super::shared::{fill_every_node, pad, start_after};
use crate::clients::workload::OpenTransactions;
use crate::cluster::Disk;
use crate::engine::{Run, Scenario, Session, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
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

const PLAN: &str = "
    cluster.directory_size = '32MiB'
    broker = { min.insync.replicas = 2, transaction.state.log.min.isr = 2, offsets.topic.segment.bytes = 104_857_600 }
    topic = [{ name = 'ledger', partitions = 1 }, { name = 'orders', partitions = 12 }]
    producer = [{ topic = 'orders', rate = 600, record_size = '16KiB', autostart = false }]
    consumer = [{ group = 'billing', topic = 'orders', members = 2, autostart = false }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut run = Run::parse(PLAN)?;
    run.layout.power_loss = true;
    run.run_and(context, |session| {
        let open = session.act("open two transactions", |cluster| {
            OpenTransactions::begin(&cluster.bootstrap(), "ledger", context.clock())
        })?;
        fill_every_node(session, "orders")?;
        session.step("do = 'stop-producer', topic = 'orders', abandon = true")?;
        let ledger = context.step("abort one and commit the other", || open.end())?;

        session.step("do = 'start-consumer', group = 'billing'")?;
        commit(session, 0..COMMITS)?;
        let coordinator = session.cluster().operator().group_coordinator("audit")?;
        start_after(session, "power-loss", coordinator)?;
        has_committed(session, COMMITS - 1)?;
        commit(session, COMMITS..2 * COMMITS)?;
        session.step("wait = 'caught-up', group = 'billing'")?;
        pad(session)?;

        session.until("without a reserve, a commit fails with a retriable error", |cluster| {
            // Fill the disks again before every attempt, because compaction may have freed enough space for the commit to
            // succeed.
            cluster.nodes().iter().flat_map(|node| &node.directories).try_for_each(Disk::fill)?;
            let result = cluster.operator().commit_offsets("audit", ("orders", 1), 2 * COMMITS - 1, "");
            let code = result.err().and_then(|error| error.code());
            ensure!(code.is_none_or(|code| code.is_retriable()), "it fails with {code:?}");
            Ok(Probe::holds(code.is_some(), || "it is accepted".into()))
        })?;
        session.step("do = 'free', node = 'all'")?;
        commit(session, 2 * COMMITS..2 * COMMITS + 1)?;
        start_after(session, "kill", "'all'")?;
        has_committed(session, 2 * COMMITS)?;
        session.step("wait = 'full', topic = 'orders'")?;
        context.verify(session.cluster(), ledger, Vec::new())?;
        session.step("do = 'read-back', topic = 'orders'")
    })
}

/// Commits each offset in turn, and retries as a client does.
fn commit(session: &mut Session<'_>, offsets: Range<i64>) -> anyhow::Result<()> {
    let metadata = "m".repeat(METADATA_BYTES);
    let mut next = offsets.start;
    session.until(&format!("commit the offsets {offsets:?}"), |cluster| {
        while next < offsets.end {
            cluster.operator().commit_offsets("audit", ("orders", PARTITIONS), next, &metadata)?;
            next += 1;
        }
        Ok(Probe::Ready(()))
    })
}

fn has_committed(session: &mut Session<'_>, offset: i64) -> anyhow::Result<()> {
    session.until(&format!("the committed offset is {offset}"), |cluster| {
        let committed = cluster.operator().committed_offsets("audit", "orders")?;
        let is_kept = committed.values().filter(|found| **found == offset).count() == PARTITIONS as usize;
        Ok(if is_kept { Probe::Ready(()) } else { Probe::Hopeless(format!("{committed:?}")) })
    })
}
