//! One of three nodes is restarted with each combination of its disks full.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};

use super::shared::{progress, start_after};
use crate::clients::operator::PartitionView;
use crate::cluster::{Cluster, MIB};
use crate::engine::{Run, Scenario, Session, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "restart-combinations",
    shows: "Whichever of its two log directories and its metadata disk are full, a node starts after a kill and after a stop, serves from the others, and rejoins once there is space.",
    tier: Tier::Long,
    play: run,
};

const LARGE_DISK_BYTES: u64 = 512 * MIB;
/// Every non-empty subset of a node's three disks, as indices into `Node::disks`.
const COMBINATIONS: [&[usize]; 7] = [&[0], &[1], &[2], &[0, 1], &[0, 2], &[1, 2], &[0, 1, 2]];

const PLAN: &str = "
    cluster = { directories = 2, directory_size = '512MiB' }
    topic = [{ name = 'orders', config.min.insync.replicas = 2 }]
    producer = [{ topic = 'orders', rate = 300, record_size = '2KiB' }]
    consumer = [{ group = 'billing', topic = 'orders', members = 2 }]
    step = [{ wait = 'progress', topic = 'orders', records = 300 }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        let places = places(session.cluster())?;
        for full in COMBINATIONS {
            let isr_matches_disk_state = |partition: &PartitionView| {
                let is_full = places.get(&partition.partition).is_some_and(|place| full.contains(place));
                partition.is_led() && partition.in_sync.contains(&1) != is_full
            };
            let serves = |session: &mut Session<'_>| {
                progress(session, "orders", 100)?;
                session.until("node 1 is in sync where it has space", |cluster| {
                    let partitions =
                        cluster.operator().partitions("orders")?.context("there is no such topic")?;
                    Ok(Probe::holds(partitions.iter().all(isr_matches_disk_state), || {
                        format!("{partitions:?}")
                    }))
                })
            };
            // Shrink the disks to less than the size of the ballast file, which the broker deletes to regain space when a
            // disk fills. The disks therefore stay full even after that deletion.
            session
                .act(&format!("disks {full:?} of node 1 are full"), |cluster| resize(cluster, full, 4096))?;
            serves(session)?;
            for action in ["kill", "stop"] {
                start_after(session, action, 1)?;
                serves(session)?;
            }
            session.act("there is space again", |cluster| resize(cluster, full, LARGE_DISK_BYTES))?;
            session.step("wait = 'in-sync', topic = 'orders'")?;
        }
        Ok(())
    })
}

/// The directory of each partition on node 1.
fn places(cluster: &Cluster) -> anyhow::Result<BTreeMap<i32, usize>> {
    let mut places = BTreeMap::new();
    for partition in 0..3 {
        places
            .extend(cluster.directory_of(1, &format!("orders-{partition}"))?.map(|place| (partition, place)));
    }
    let is_used = |directory| places.values().any(|place| *place == directory);
    ensure!(places.len() == 3 && is_used(0) && is_used(1), "the partitions are in {places:?}");
    Ok(places)
}

fn resize(cluster: &mut Cluster, places: &[usize], bytes: u64) -> anyhow::Result<()> {
    let mut disks = cluster.node(1)?.disks().enumerate().filter(|(place, _)| places.contains(place));
    disks.try_for_each(|(_, disk)| disk.resize(bytes))
}
