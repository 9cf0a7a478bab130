//! Waits for a chosen way of freeing space to take effect, so that no more is deleted than necessary.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use admin::client::{Admin, CopyProgress};
use admin::terminal::{Progress, bytes, count, duration, printable};
use wire::ids::TopicPartition;

use super::choice::Gain;
use super::disks::{self, Disk, Place};
use crate::pressure::report::Processed;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Free space must be stable for this long before it is trusted. Brokers measure it about once a second.
const STEADY: Duration = Duration::from_secs(2);
/// Changes in free space below this size are ignored, because routine coordinator writes and checkpoints cause them.
const NOISE_BYTES: u64 = 64 << 10;
/// The longest time that a broker waits before bringing a repeatedly full directory back online.
const RETURN_DELAY_MAX: Duration = Duration::from_secs(60);
/// Work that has processed a log this many times is taken to repeat itself in vain.
const PASSES_MAX: u64 = 32;

/// The space that a command or work under way is to free.
#[derive(Default)]
pub(super) struct Expected {
    /// At most one for each directory.
    pub(super) gains: Vec<Gain>,
    pub(super) topics: BTreeSet<String>,
    pub(super) moved: BTreeSet<TopicPartition>,
    /// The directory that `moved` goes to, if the wait is to end when that has no room for the rest.
    pub(super) target: Option<Place>,
    pub(super) is_uploading: bool,
}

/// Why a wait has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The space has arrived, or no more of it does.
    Settled,
    TargetLacksRoom,
}

/// Waits until the directories have enough space or have gained what is expected. After `timeout` without progress,
/// it says so, with the cause if one is known.
pub(super) async fn until_freed(
    admin: &Admin,
    expected: &Expected,
    before: &[Disk],
    timeout: Duration,
) -> anyhow::Result<End> {
    let gains: Vec<_> = expected.gains.iter().filter_map(|gain| Some((gain, gain.disk(before)?))).collect();
    let promised_bytes = gains.iter().map(|(gain, _)| gain.freed_bytes).sum();
    let mut progress = Progress::default();
    let mut activity = Activity::new();
    let mut work = Work::new(before);
    loop {
        let now = disks::measure(admin).await?;
        // A directory that has come back online has enough, even if it is still past its watermark.
        let is_waiting = |(gain, before): &&(&Gain, &Disk)| {
            gain.disk(&now).is_none_or(|disk| disk.is_short() && (disk.is_full() || !before.is_full()))
        };
        let waiting: Vec<_> = gains.iter().filter(is_waiting).collect();
        if waiting.is_empty() {
            return Ok(End::Settled);
        }

        let freed = |gain: &Gain, before: &Disk| {
            gain.disk(&now).map_or(0, |disk| {
                let gained = disk.usable_bytes.saturating_sub(before.usable_bytes);
                gained.max(before.needed_bytes.saturating_sub(disk.needed_bytes))
            })
        };
        let freed_bytes = gains.iter().map(|(gain, before)| freed(gain, before)).sum();
        let (copying, mut obstacles) = moves(admin, &expected.moved).await?;
        let target = now.iter().find(|disk| Some(&disk.place) == expected.target.as_ref());
        if let Some(target) = target
            && lacks_room(copying, target.room_bytes)
        {
            // The periodic measurement can be older than the one for which the move was chosen.
            let room_bytes = disks::current_room_bytes(admin, &target.place).await;
            if lacks_room(moves(admin, &expected.moved).await?.0, room_bytes) {
                return Ok(End::TargetLacksRoom);
            }
        }
        if expected.is_uploading {
            let problems =
                waiting.iter().filter_map(|(gain, _)| gain.disk(&now)?.remote_storage_problem.as_ref());
            obstacles.extend(
                problems.take(1).map(|problem| format!("remote storage fails: {}", printable(problem))),
            );
        }
        let cause = String::from_iter(obstacles.iter().map(|obstacle| format!("; {obstacle}")));
        activity.observe(freed_bytes + copying.map_or(0, |it| it.copied_bytes));
        work.observe(&now, &Vec::from_iter(waiting.iter().filter_map(|(gain, _)| gain.disk(&now))), expected);
        progress.show(&match copying {
            Some(copying) => format!("Copied {copying}{cause}"),
            None => format!("Freed {} of {}{cause}", bytes(freed_bytes), bytes(promised_bytes)),
        });

        let has_arrived = waiting
            .iter()
            .all(|(gain, before)| freed(gain, before) + NOISE_BYTES >= gain.freed_bytes / 10 * 9);
        if has_arrived && copying.is_none() && activity.changed_at.elapsed() >= STEADY {
            return Ok(End::Settled);
        }
        if activity.grown_at.max(work.activity.grown_at).elapsed() >= timeout {
            drop(progress);
            eprintln!(
                "It has freed {} of {}, and no more for {}{cause}.",
                bytes(freed_bytes),
                bytes(promised_bytes),
                duration(timeout)
            );
            return Ok(End::Settled);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits for all full directories to come back online. Returns true once they have, or once some directory has again
/// been short of space for a while. Returns false if neither happens within `RETURN_DELAY_MAX` plus `timeout`.
pub(super) async fn until_returned(admin: &Admin, timeout: Duration) -> anyhow::Result<bool> {
    let started = Instant::now();
    let mut progress = Progress::default();
    let mut lacking_since = None;
    let mut activity = Activity::new();
    while started.elapsed() < RETURN_DELAY_MAX.saturating_add(timeout) {
        let now = disks::measure(admin).await?;
        let full = now.iter().filter(|disk| disk.is_full()).count();
        // Tolerate a brief lack of space. A directory appears full again while it recreates its ballast, the file
        // that reserves space for recovering from a full disk.
        lacking_since = now.iter().any(Disk::lacks_room).then(|| lacking_since.unwrap_or_else(Instant::now));
        // On a slow disk that takes longer, but the free space keeps changing.
        activity.observe(now.iter().filter(|disk| disk.is_full()).map(|disk| disk.usable_bytes).sum());
        if full == 0 || lacking_since.is_some_and(|since| since.max(activity.changed_at).elapsed() >= STEADY)
        {
            return Ok(true);
        }
        progress.show(&format!("Waiting for {} with space to come back online", count(full, "disk")));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(false)
}

/// The progress of the moves of `partitions`, if any is under way, and what holds them up.
async fn moves(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> anyhow::Result<(Option<CopyProgress>, Vec<String>)> {
    if partitions.is_empty() {
        return Ok((None, Vec::new()));
    }
    let moves = admin.moves().await?;
    let is_moving = partitions.iter().any(|partition| moves.includes(partition));
    let copying = moves.progress(partitions);
    Ok((is_moving.then_some(copying), admin.move_obstacles(&moves, |name| partitions.contains(name)).await))
}

fn lacks_room(copying: Option<CopyProgress>, room_bytes: Option<u64>) -> bool {
    let (Some(copying), Some(room_bytes)) = (copying, room_bytes) else { return false };
    copying.total_bytes.saturating_sub(copying.copied_bytes) > room_bytes
}

/// Follows the compactions, splits and uploads, which free nothing until a whole segment is done.
struct Work {
    /// What each directory last reported for a log.
    last: HashMap<(Place, TopicPartition), Counted>,
    activity: Activity,
}

#[derive(Default)]
struct Counted {
    reported_bytes: u64,
    /// The largest size of the log.
    log_bytes: u64,
    /// What it has processed during the wait.
    gained_bytes: u64,
}

fn logs(disk: &Disk) -> impl Iterator<Item = (TopicPartition, &Processed)> {
    let topics = disk.processed.iter();
    topics.flat_map(|(topic, logs)| {
        logs.iter().map(move |(index, it)| (TopicPartition::new(topic, *index), it))
    })
}

impl Work {
    fn new(before: &[Disk]) -> Self {
        let mut last = HashMap::new();
        for disk in before {
            for (name, it) in logs(disk) {
                let counted = Counted { reported_bytes: it.bytes, log_bytes: it.log_bytes, gained_bytes: 0 };
                last.insert((disk.place.clone(), name), counted);
            }
        }
        Self { last, activity: Activity::new() }
    }

    /// Counts the work on the expected topics in the `waiting` directories, and other replicas' uploads for them.
    fn observe(&mut self, disks: &[Disk], waiting: &[&Disk], expected: &Expected) {
        let mut uploaded = BTreeSet::new();
        for disk in waiting {
            if expected.is_uploading && disk.remote_storage_problem.is_none() {
                uploaded.extend(logs(disk).map(|(name, _)| name));
            }
        }
        for disk in disks {
            let is_waiting = waiting.iter().any(|it| it.place == disk.place);
            for (name, now) in logs(disk) {
                let counts =
                    expected.topics.contains(name.topic.as_str()) && (is_waiting || uploaded.contains(&name));
                let last = self.last.entry((disk.place.clone(), name)).or_default();
                let gained_bytes =
                    now.bytes.saturating_sub(std::mem::replace(&mut last.reported_bytes, now.bytes));
                last.log_bytes = last.log_bytes.max(now.log_bytes);
                if counts {
                    last.gained_bytes += gained_bytes;
                }
                if counts && now.is_awaiting_turn {
                    self.activity.grown_at = Instant::now();
                }
            }
        }
        self.activity
            .observe(self.last.values().map(|it| it.gained_bytes.min(PASSES_MAX * it.log_bytes)).sum());
    }
}

/// Tracks when a byte count last changed and when it last reached a new maximum.
struct Activity {
    last_bytes: u64,
    most_bytes: u64,
    changed_at: Instant,
    grown_at: Instant,
}

impl Activity {
    fn new() -> Self {
        Self { last_bytes: 0, most_bytes: 0, changed_at: Instant::now(), grown_at: Instant::now() }
    }

    fn observe(&mut self, bytes: u64) {
        if std::mem::replace(&mut self.last_bytes, bytes).abs_diff(bytes) > NOISE_BYTES {
            self.changed_at = Instant::now();
        }
        if bytes > self.most_bytes + NOISE_BYTES {
            self.most_bytes = bytes;
            self.grown_at = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory that has processed so many MiB of each of its logs, which have 10 MiB.
    fn disk(path: &str, logs: &[(&str, i32, u64)]) -> Disk {
        let mut disk = Disk::default();
        disk.place.path = path.into();
        for (topic, partition, mib) in logs {
            let processed = Processed { bytes: mib << 20, log_bytes: 10 << 20, is_awaiting_turn: false };
            disk.processed.entry((*topic).to_owned()).or_default().insert(*partition, processed);
        }
        disk
    }

    fn expected(is_uploading: bool) -> Expected {
        Expected { topics: ["awaited".to_owned()].into(), is_uploading, ..Expected::default() }
    }

    #[test]
    fn only_the_awaited_topics_progress_and_not_for_ever() {
        let disks =
            |awaited_mib, other_mib| [disk("full", &[("awaited", 0, awaited_mib), ("other", 0, other_mib)])];
        let mut work = Work::new(&disks(500, 0));
        // The count starts again with the broker.
        for (awaited_mib, other_mib, progress_mib) in
            [(500, 5, 0), (503, 9, 3), (0, 9, 3), (4, 9, 7), (900, 9, 320)]
        {
            let now = disks(awaited_mib, other_mib);
            work.observe(&now, &[&now[0]], &expected(false));
            assert_eq!(work.activity.most_bytes, progress_mib << 20);
        }
    }

    #[test]
    fn another_directory_counts_only_with_uploads_that_the_waiting_one_can_use() {
        for (is_uploading, problem, progress_mib) in
            [(true, None, 2), (false, None, 0), (true, Some("read-only"), 0)]
        {
            let mut now =
                [disk("full", &[("awaited", 0, 0)]), disk("leader", &[("awaited", 0, 2), ("awaited", 1, 5)])];
            now[0].remote_storage_problem = problem.map(str::to_owned);
            let mut work = Work::new(&[]);
            work.observe(&now, &[&now[0]], &expected(is_uploading));
            assert_eq!(work.activity.most_bytes, progress_mib << 20);
        }
    }
}
