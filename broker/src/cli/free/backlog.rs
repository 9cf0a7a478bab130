//! Finds the directories that come back online, only to fill again when their replicas catch up.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use admin::client::{Admin, LogDir};

use super::disks::{self, Place};
use super::watch::POLL_INTERVAL;

/// A smaller backlog is not named as the reason why a directory is full.
const BACKLOG_BYTES_MIN: u64 = 1 << 20;

/// Returns those of `places` that have no room for what their replicas lack, each with that many bytes. Sizes only
/// suggest a backlog, because replicas are compacted at different times. So this first waits up to `timeout` for them
/// to catch up, or to fill their directory.
pub(super) async fn too_large(
    admin: &Admin,
    places: &[Place],
    timeout: Duration,
) -> anyhow::Result<Vec<(Place, u64)>> {
    let started = Instant::now();
    loop {
        let backlogs = measure(admin).await?;
        let (mut found, mut is_any_full) = (Vec::new(), false);
        for disk in disks::measure_brokers_of(admin, places).await {
            let bytes = backlogs.get(&disk.place).copied().unwrap_or(0);
            let room_bytes = if disk.is_full() { BACKLOG_BYTES_MIN } else { disk.usable_bytes };
            if places.contains(&disk.place) && bytes > room_bytes {
                is_any_full |= disk.is_full();
                found.push((disk.place, bytes));
            }
        }
        if found.is_empty() || is_any_full || started.elapsed() >= timeout {
            return Ok(found);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The bytes by which each directory's replicas outside the ISR are smaller than the largest of their partitions.
async fn measure(admin: &Admin) -> anyhow::Result<HashMap<Place, u64>> {
    let partitions = admin.all_topics().await?.into_iter().flat_map(|topic| topic.partitions);
    let isrs: HashMap<_, _> = partitions.map(|partition| (partition.name, partition.isr)).collect();
    let described = admin.log_dirs(admin.cluster().await?.running()).await;
    let largest_bytes = LogDir::largest_replicas(described.values().flatten().flatten());

    let mut backlogs = HashMap::new();
    for (broker, directories) in &described {
        for directory in directories.iter().flatten() {
            let mut bytes = 0;
            for replica in &directory.replicas {
                if isrs.get(&replica.partition).is_some_and(|isr| !isr.contains(broker))
                    && let Some(largest_bytes) = largest_bytes.get(&replica.partition)
                {
                    bytes += largest_bytes - replica.size_bytes;
                }
            }
            backlogs.insert(Place { broker: broker.0, path: directory.path.clone().into() }, bytes);
        }
    }
    Ok(backlogs)
}
