//! Waits for a chosen way of freeing space to take effect, so that no more is deleted than necessary.

use std::time::{Duration, Instant};

use admin::client::Admin;
use admin::terminal::{Failures, Progress, bytes, count, duration};

use super::disks::{self, Disk, Place};
use super::survey::{Choice, Gain};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Free space must be stable for this long before it is trusted. Brokers measure it about once a second.
const STEADY: Duration = Duration::from_secs(2);
/// Changes in free space below this size are ignored, because routine coordinator writes and checkpoints cause them.
const NOISE_BYTES: u64 = 64 << 10;
/// The longest time that a broker waits before bringing a repeatedly full directory back online.
const RETURN_DELAY_MAX: Duration = Duration::from_secs(60);

/// Waits until the full directories have gained the space that the choice was estimated to free, or there has been
/// no progress for `timeout`.
pub(super) async fn until_freed(
    admin: &Admin,
    choice: &Choice,
    before: &[Disk],
    timeout: Duration,
) -> anyhow::Result<()> {
    let was_full = |gain: &&Gain| find(before, &gain.place).is_some_and(Disk::is_full);
    let gains: Vec<_> = choice.directories.iter().filter(was_full).collect();
    let promised_bytes = gains.iter().map(|gain| gain.freed_bytes).sum();
    let mut progress = Progress::default();
    let mut activity = Activity::new();
    loop {
        let now = disks::measure(admin, &mut Failures::default()).await?;
        let lacks_room = |gain: &&&Gain| find(&now, &gain.place).is_none_or(Disk::lacks_room);
        if !gains.iter().any(|gain| lacks_room(&gain)) {
            return Ok(());
        }

        let usable = |disks, gain: &Gain| find(disks, &gain.place).map_or(0, |disk| disk.usable_bytes);
        let freed = |gain: &Gain| usable(&now, gain).saturating_sub(usable(before, gain));
        let freed_bytes = gains.iter().map(|gain| freed(gain)).sum();
        let copied_bytes = copied_bytes(admin, choice).await?;
        activity.observe(freed_bytes + copied_bytes.unwrap_or_default());
        progress.show(&match copied_bytes {
            Some(copied_bytes) => format!("Copied {} of {}", bytes(copied_bytes), bytes(promised_bytes)),
            None => format!("Freed {} of {}", bytes(freed_bytes), bytes(promised_bytes)),
        });

        let has_arrived = gains
            .iter()
            .filter(lacks_room)
            .all(|gain| freed(gain) + NOISE_BYTES >= gain.freed_bytes / 10 * 9);
        if has_arrived && copied_bytes.is_none() && activity.changed_at.elapsed() >= STEADY {
            return Ok(());
        }
        if activity.grown_at.elapsed() >= timeout {
            drop(progress);
            eprintln!(
                "It has freed {} of {}, and no more for {}.",
                bytes(freed_bytes),
                bytes(promised_bytes),
                duration(timeout)
            );
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits for all full directories to come back online. Returns true once they have, or once some directory has again
/// been short of space for `timeout`. Returns false if neither happens within `RETURN_DELAY_MAX` plus `timeout`.
pub(super) async fn until_returned(admin: &Admin, timeout: Duration) -> anyhow::Result<bool> {
    let started = Instant::now();
    let mut progress = Progress::default();
    let mut lacking_since = None;
    while started.elapsed() < RETURN_DELAY_MAX.saturating_add(timeout) {
        let now = disks::measure(admin, &mut Failures::default()).await?;
        let full = now.iter().filter(|disk| disk.is_full()).count();
        // Tolerate a brief lack of space. A directory appears full again while it recreates its ballast, the file
        // that reserves space for recovering from a full disk.
        lacking_since = now.iter().any(Disk::lacks_room).then(|| lacking_since.unwrap_or_else(Instant::now));
        if full == 0 || lacking_since.is_some_and(|since| since.elapsed() >= timeout) {
            return Ok(true);
        }
        progress.show(&format!("Waiting for {} with space to come back online", count(full, "disk")));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(false)
}

fn find<'a>(disks: &'a [Disk], place: &Place) -> Option<&'a Disk> {
    disks.iter().find(|disk| disk.place == *place)
}

/// The bytes copied so far by the chosen replica move; `None` if no move is in progress.
async fn copied_bytes(admin: &Admin, choice: &Choice) -> anyhow::Result<Option<u64>> {
    let Some(partition) = &choice.suggestion.moved else { return Ok(None) };
    let moves = admin.moves().await?;
    let copies = moves.copies.iter().filter(|copy| copy.partition == *partition);
    Ok(moves.includes(partition).then(|| copies.map(|copy| copy.copied_bytes).sum()))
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
