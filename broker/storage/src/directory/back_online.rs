//! Brings a saturated directory back online without a restart.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::health::{event_of, is_from_disk, retrying};
use super::{Event, LogDirectory, Room, State};
use crate::FileError;
use crate::space::{INODES_MIN, MARGIN_BYTES, Space};

/// Decides when a saturated (full) directory may try to come back online. A directory that fills up again soon after
/// coming back waits longer each time, so that fluctuating free space does not make leadership flap.
#[derive(Debug)]
pub(crate) struct ReturnBackoff {
    wait: Duration,
    returned: Option<Instant>,
    not_before: Option<Instant>,
}

const WAIT_MIN: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(60);

impl Default for ReturnBackoff {
    fn default() -> Self {
        Self { wait: WAIT_MIN, returned: None, not_before: None }
    }
}

impl ReturnBackoff {
    /// A backoff that has already expired.
    pub(crate) fn elapsed() -> Self {
        Self { not_before: Some(Instant::now()), ..Self::default() }
    }

    /// Whether a saturated directory may try to come back online at `now`. It is polled frequently.
    fn allows(&mut self, now: Instant) -> bool {
        let not_before = *self.not_before.get_or_insert_with(|| {
            let calm = self.returned.is_none_or(|returned| now.duration_since(returned) > WAIT_MAX);
            self.wait = if calm { WAIT_MIN } else { (self.wait * 2).min(WAIT_MAX) };
            now + self.wait
        });
        now >= not_before
    }

    /// Backs off after a failed attempt to come back online. Each attempt temporarily uses space that
    /// administrative writes may need.
    fn failed(&mut self, now: Instant) {
        self.wait = (self.wait * 2).min(WAIT_MAX);
        self.not_before = Some(now + self.wait);
    }

    fn returned(&mut self, now: Instant) {
        self.returned = Some(now);
        self.not_before = None;
    }
}

/// Returns the free space that a full directory needs, in addition to room for its ballast file (reserved disk
/// space), to come back online without filling up again immediately. This exceeds the free space that a directory can
/// still have when it [counts as full](Space::lacks), so releasing the ballast is never enough by itself.
fn return_margin_bytes(ballast_bytes: u64) -> u64 {
    (ballast_bytes / 4).max(4 * MARGIN_BYTES)
}

impl LogDirectory {
    /// The free bytes that a saturated directory needs to come back online.
    pub(crate) fn return_bytes(&self) -> u64 {
        self.whole_of(self.own_return_bytes())
    }

    /// Whether it is online, or has found the room for that and is recreating its ballast.
    pub(crate) fn is_online_or_returning(&self) -> bool {
        // In this order, because a return ends after the state has changed.
        self.is_returning.load(Ordering::Acquire) || self.state() == State::Online
    }

    /// The free space beside its ballast with which the directory surely comes back online.
    pub(crate) fn return_margin_bytes(&self) -> u64 {
        return_margin_bytes(self.ballast.size_bytes())
    }

    /// The ballast with which it comes back online if there is no room for the scaled one.
    pub(crate) const fn ballast_bytes_min(&self) -> u64 {
        self.ballast.size_bytes
    }

    fn own_return_bytes(&self) -> u64 {
        self.return_room_within(self.capacity.get()).bytes
    }

    pub(super) fn own_return_inodes(&self) -> u64 {
        self.return_room_within(self.capacity.get()).inodes
    }

    /// What a return needs: the ballast and a margin. In a directory of small `capacity`, the margin is half of what
    /// the ballast leaves.
    pub(super) fn return_room_within(&self, capacity: Option<Room>) -> Room {
        let bytes = self.ballast.size_bytes() + self.return_margin_bytes();
        let inodes = self.ballast.inodes() + INODES_MIN.max(self.ballast.inodes() / 2);
        let Some(capacity) = capacity else { return Room { bytes, inodes } };
        let within = |least: u64, usual: u64, capacity: u64| least.midpoint(capacity).clamp(least, usual);
        Room {
            bytes: within(self.ballast.size_bytes, bytes, capacity.bytes),
            inodes: within(self.ballast.inodes(), inodes, capacity.inodes),
        }
    }

    /// Whether this directory could come back online if no other directory shared `space`.
    fn has_room_alone(&self, space: &Space) -> bool {
        space.writable_bytes >= self.own_return_bytes()
            && space.free_inodes.is_none_or(|free| free >= self.own_return_inodes())
    }

    /// The same, counting what a return under way has already taken from `space`.
    pub(super) fn has_room_to_finish_return(&self, mut space: Space) -> bool {
        if self.is_online_or_returning() {
            let rewritten_bytes = self.ballast.rewritten_bytes.load(Ordering::Acquire);
            space.writable_bytes = space.writable_bytes.saturating_add(rewritten_bytes);
            space.free_inodes = space.free_inodes.map(|free| free.saturating_add(self.ballast.inodes()));
        }
        self.has_room_alone(&space)
    }

    /// Writes `meta.properties` if there was no room for it at start-up.
    fn write_identity(&self) -> Result<(), FileError> {
        let mut unwritten = self.unwritten.lock();
        if let Some(properties) = unwritten.as_ref() {
            properties.write(&self.path)?;
        }
        *unwritten = None;
        Ok(())
    }

    /// Brings a saturated directory back online if there is room, once its ballast file is written again. Returns
    /// whether it is online. A log whose failed write could not be undone is recovered before its own next write.
    pub(crate) fn try_return(&self, backoff: &mut ReturnBackoff, space: Space) -> bool {
        let now = Instant::now();
        let is_held = self.is_return_held.load(Ordering::Relaxed);
        if self.state() != State::Saturated || is_held || !backoff.allows(now) {
            return false;
        }

        let mut own = space;
        own.writable_bytes = self.own_part(space.writable_bytes);
        own.free_inodes = space.free_inodes.map(|free| self.own_part(free));
        if !self.has_room_alone(&own) {
            return false;
        }

        self.is_returning.store(true, Ordering::Release);
        self.is_release_due.store(false, Ordering::Release);
        // A ballast that has no room for its scaled size begins at the configured one.
        let has_ample_room = own.writable_bytes >= self.return_room_within(None).bytes;
        let ballast_bytes = if has_ample_room { self.ballast.size_bytes() } else { self.ballast.size_bytes };
        let is_overstated = self.reserve.is_space_overstated.load(Ordering::Relaxed);
        // Remove the saturation marker file last, so that the directory restarts as saturated after a crash
        // midway.
        let returned = retrying(|| {
            if is_overstated {
                // The released ballast always fits again. Only a larger one shows that space was freed.
                self.ballast.hold(ballast_bytes.midpoint(self.own_return_bytes()).max(ballast_bytes))?;
            }
            self.ballast.hold(ballast_bytes)?;
            self.write_identity()?;
            self.ballast.unmark()
        });
        self.refresh_space();
        let changing = self.changing();
        match returned {
            Ok(()) => {
                backoff.returned(now);
                self.enter(&changing, Event::Relieved, None);
            }
            Err(error) => {
                backoff.failed(now);
                if is_from_disk(&error) {
                    self.enter(&changing, event_of(&error), Some(&error.to_string()));
                } else {
                    tracing::warn!(%error, "a saturated log directory cannot come back online yet");
                }
                // The disk filled up again, so release the ballast to leave space for administrative writes.
                self.is_release_due.store(self.state() == State::Saturated, Ordering::Release);
            }
        }
        drop(changing);
        self.release_ballast();
        self.is_returning.store(false, Ordering::Release);
        self.state() == State::Online
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_fills_again_soon_waits_longer_each_time() {
        let mut backoff = ReturnBackoff::default();
        let mut now = Instant::now();
        let mut waits = Vec::new();
        for _ in 0..10 {
            let saturated = now;
            while !backoff.allows(now) {
                now += Duration::from_millis(100);
            }
            waits.push((now - saturated).as_millis());
            backoff.returned(now);
            now += Duration::from_secs(1);
        }
        assert_eq!(waits, [500, 1000, 2000, 4000, 8000, 16000, 32000, 60000, 60000, 60000]);
        now += 2 * WAIT_MAX;
        backoff.allows(now);
        assert!(backoff.allows(now + WAIT_MIN), "calm again after a minute online");
        backoff.failed(now);
        assert!(!backoff.allows(now + WAIT_MIN) && backoff.allows(now + 2 * WAIT_MIN));
    }
}
