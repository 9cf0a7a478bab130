//! One of three nodes is restarted with each combination of its disks full.

use std::collections::BTreeMap;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "restart-combinations",
    shows: "Whichever of its two log directories and its metadata disk are full, a node starts after a kill and after a stop, serves from the others, and rejoins once there is space.",
    tier: Tier::Long,
    play: run,
};

const LARGE_DISK_BYTES: u64 = 512 * MIB;
/// Every non-empty subset of a node's three disks, as indices into `Node::disks`.
const COMBINATIONS: [&[usize]; 7] = [&[0], &[1], &[2], &[0, 1], &[0, 2], &[1, 2], &[0, 1, 2]];

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 2).directory_bytes(LARGE_DISK_BYTES))?;
    let load = Load { record_bytes: 2048, ..Orders::load() };
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &load)?;
    let places = places(&cluster)?;

    for full in COMBINATIONS {
        let isr_matches_disk_state = |partition: &PartitionView| {
            let is_full = places.get(&partition.partition).is_some_and(|place| full.contains(place));
            partition.is_led() && partition.in_sync.contains(&1) != is_full
        };
        let serves = |cluster: &Cluster| {
            orders.go_on(context, 100)?;
            context.partitions(
                "node 1 is in sync where it has space",
                cluster,
                ORDERS,
                isr_matches_disk_state,
            )
        };
        // Shrink the disks to less than the size of the ballast file, which the broker deletes to regain space when a
        // disk fills. The disks therefore stay full even after that deletion.
        context.step(&format!("disks {full:?} of node 1 are full"), || resize(&mut cluster, full, 4096))?;
        serves(&cluster)?;
        context.step("kill it and start it", || {
            cluster.node(1)?.kill();
            cluster.revive()
        })?;
        serves(&cluster)?;
        context.step("stop it and start it", || {
            cluster.node(1)?.stop(context.timeout())?;
            cluster.revive()
        })?;
        serves(&cluster)?;
        context.step("there is space again", || resize(&mut cluster, full, LARGE_DISK_BYTES))?;
        context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    }

    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}

/// The directory of each partition on node 1.
fn places(cluster: &Cluster) -> anyhow::Result<BTreeMap<i32, usize>> {
    let mut places = BTreeMap::new();
    for partition in 0..3 {
        places.extend(
            cluster.directory_of(1, &format!("{ORDERS}-{partition}"))?.map(|place| (partition, place)),
        );
    }
    let is_used = |directory| places.values().any(|place| *place == directory);
    anyhow::ensure!(places.len() == 3 && is_used(0) && is_used(1), "the partitions are in {places:?}");
    Ok(places)
}

fn resize(cluster: &mut Cluster, places: &[usize], bytes: u64) -> anyhow::Result<()> {
    let mut disks = cluster.node(1)?.disks().enumerate().filter(|(place, _)| places.contains(place));
    disks.try_for_each(|(_, disk)| disk.resize(bytes))
}
