//! Finds the directories that come back online, only to fill again when their replicas catch up.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use admin::client::Admin;
use admin::terminal::Progress;
use anyhow::ensure;
use wire::ids::{BrokerId, TopicPartition};

use super::disks::{self, Disk, Place};
use super::rehearsal::Rehearsal;
use super::watch::POLL_INTERVAL;
use crate::api::broker::log_dirs::UsageQuery;
use crate::cli::broker_client::BrokerClient;
use crate::pressure::advice::usage::ReplicaUsage;

/// A smaller backlog is not named as the reason why a directory is full.
const BACKLOG_BYTES_MIN: u64 = 1 << 20;

/// The places of those `disks` whose replicas may have fallen behind for lack of space.
pub(super) fn places(disks: &[Disk]) -> Vec<Place> {
    disks.iter().filter(|disk| disk.may_have_backlog).map(|disk| disk.place.clone()).collect()
}

/// The size of each backlog among `disks` that is worth naming.
pub(super) async fn sizes(admin: &Admin, disks: &[Disk]) -> anyhow::Result<HashMap<Place, u64>> {
    let mut backlogs = measure(admin, &places(disks), |_| Some(0)).await?;
    backlogs.retain(|_, bytes| *bytes > BACKLOG_BYTES_MIN);
    Ok(backlogs)
}

/// Returns those of `places` that have no room for what their replicas lack, each with that many bytes. Both figures
/// change while the replicas catch up, so this first waits up to `timeout` for the rest to fit, or to fill a directory.
pub(super) async fn too_large(
    admin: &Admin,
    places: &[Place],
    timeout: Duration,
) -> anyhow::Result<Vec<(Disk, u64)>> {
    let started = Instant::now();
    let mut progress = Progress::default();
    loop {
        let mut backlogs = measure(admin, places, |_| Some(0)).await?;
        backlogs.retain(|place, bytes| places.contains(place) && *bytes > 0);
        let disks = disks::measure_brokers_of(admin, backlogs.keys()).await;
        if let Some(found) = without_room(backlogs, disks, started.elapsed() >= timeout)? {
            return Ok(found);
        }
        progress.show("Waiting to see whether the replicas have room to catch up");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns those of `disks` whose backlog does not fit, or `None` while waiting may change the answer.
fn without_room(
    mut backlogs: HashMap<Place, u64>,
    disks: Vec<Disk>,
    is_timed_out: bool,
) -> anyhow::Result<Option<Vec<(Disk, u64)>>> {
    let mut found = Vec::new();
    for disk in disks {
        let bytes = backlogs.remove(&disk.place).unwrap_or(0);
        let room_bytes = if !disk.is_full() {
            disk.usable_bytes + disk.deleted_bytes
        } else if disk.is_catching_up {
            0
        } else {
            BACKLOG_BYTES_MIN
        };
        if bytes > room_bytes {
            found.push((disk, bytes));
        }
    }
    if found.is_empty()
        && let Some(unmeasured) = backlogs.keys().next()
    {
        ensure!(!is_timed_out, "cannot measure whether {unmeasured} has room for its replicas to catch up");
        return Ok(None);
    }
    if found.is_empty() || is_timed_out || found.iter().any(|(disk, _)| disk.is_full()) {
        return Ok(Some(found));
    }
    Ok(None)
}

/// Returns those of `disks` that would have no room for what their replicas lack after a run, each with that many bytes.
pub(super) async fn would_be_too_large<'a>(
    admin: &Admin,
    disks: Vec<&'a Disk>,
    rehearsal: &Rehearsal<'_>,
) -> anyhow::Result<Vec<(&'a Disk, u64)>> {
    let places: Vec<_> = disks.iter().map(|disk| disk.place.clone()).collect();
    let backlogs = measure(admin, &places, |name| rehearsal.trimmed_end(name)).await?;
    let lacking = disks.into_iter().filter_map(|disk| Some((disk, *backlogs.get(&disk.place)?)));
    Ok(lacking.filter(|(disk, bytes)| *bytes > rehearsal.room_bytes(disk)).collect())
}

/// For each directory with replicas outside the ISR on the brokers of `places`, the size of the records that those
/// lack. `start_of` gives the offset from which a partition's records count, or `None` to leave it out.
async fn measure(
    admin: &Admin,
    places: &[Place],
    start_of: impl Fn(&TopicPartition) -> Option<i64>,
) -> anyhow::Result<HashMap<Place, u64>> {
    if places.is_empty() {
        return Ok(HashMap::new());
    }
    let brokers = BTreeSet::from_iter(places.iter().map(|place| BrokerId(place.broker)));
    let topics = admin.all_topics().await?;
    let mut backlogs = HashMap::new();
    for broker in brokers {
        let mut leaders = HashMap::new();
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            if partition.replicas.contains(&broker)
                && !partition.isr.contains(&broker)
                && let Some(leader) = partition.leader
            {
                leaders.insert(&partition.name, leader);
            }
        }
        if leaders.is_empty() {
            continue;
        }

        let mut by_leader = BTreeMap::<BrokerId, HashMap<TopicPartition, (Place, i64)>>::new();
        for own in usage(admin, broker, leaders.keys().map(|name| (*name, 0))).await {
            let name = own.name();
            if let Some((leader, start)) = leaders.get(&name).zip(start_of(&name)) {
                let end = own.end_offset().max(start);
                let place = Place { broker: broker.0, path: own.directory };
                by_leader.entry(*leader).or_default().insert(name, (place, end));
            }
        }
        for (leader, replicas) in by_leader {
            let ends = replicas.iter().map(|(name, (_, end))| (name, *end));
            for whole in usage(admin, leader, ends).await {
                let Some((place, end)) = replicas.get(&whole.name()) else { continue };
                *backlogs.entry(place.clone()).or_default() += whole.size_bytes() - whole.bytes_before(*end);
            }
        }
    }
    Ok(backlogs)
}

/// A broker's replicas of the topics in `offsets`, with the positions of those. There are none if it does not respond,
/// which the survey reports.
async fn usage(
    admin: &Admin,
    broker: BrokerId,
    offsets: impl Iterator<Item = (&TopicPartition, i64)>,
) -> Vec<ReplicaUsage> {
    let mut query = UsageQuery::default();
    for (name, offset) in offsets {
        query.topics.insert(name.topic.to_string());
        query.offsets.insert(name.to_string(), offset);
    }
    let Ok(peer) = admin.peer(broker).await else { return Vec::new() };
    BrokerClient { admin, peer }.usage(&query).await.ok().flatten().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_fits_only_a_directory_that_was_measured() {
        let count = |usable_bytes: Option<u64>, is_timed_out| {
            let disk = usable_bytes.map(|usable_bytes| Disk { usable_bytes, ..Disk::default() });
            let found = without_room([(Place::default(), 100)].into(), Vec::from_iter(disk), is_timed_out);
            found.map(|found| found.map(|it| it.len()))
        };
        assert_eq!(count(Some(100), false).unwrap(), Some(0));
        assert_eq!(count(Some(99), false).unwrap(), None);
        assert_eq!(count(Some(99), true).unwrap(), Some(1));
        assert_eq!(count(None, false).unwrap(), None);
        assert!(count(None, true).unwrap_err().to_string().contains("cannot measure"));
    }
}
