//! Brings a saturated directory back online without a restart.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::health::is_from_disk;
use super::space::{INODES_MIN, MARGIN_BYTES, Space};
use super::{Event, LogDirectory, State};
use crate::FileError;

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

    fn own_return_bytes(&self) -> u64 {
        self.ballast.size_bytes() + return_margin_bytes(self.ballast.size_bytes())
    }

    pub(super) fn own_return_inodes(&self) -> u64 {
        self.ballast.inodes() + INODES_MIN.max(self.ballast.inodes() / 2)
    }

    /// Whether this directory could come back online if no other directory shared `space`.
    pub(super) fn has_room_alone(&self, space: &Space) -> bool {
        space.writable_bytes >= self.own_return_bytes()
            && space.free_inodes.is_none_or(|free| free >= self.own_return_inodes())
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

    /// Brings a saturated directory back online if there is room: recreates the ballast file, then calls `recover`
    /// to recover the logs. The directory stays saturated until both succeed. Returns whether it is online.
    pub(crate) fn try_return(
        &self,
        backoff: &mut ReturnBackoff,
        space: Space,
        recover: impl FnOnce() -> Result<(), FileError>,
    ) -> bool {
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

        // Remove the saturation marker file last, so that the directory restarts as saturated after a crash
        // midway.
        let returned = self
            .ballast
            .hold()
            .and_then(|()| self.write_identity())
            .and_then(|()| recover())
            .and_then(|()| self.ballast.unmark());

        let changing = self.changing();
        match returned {
            Ok(()) => {
                backoff.returned(now);
                self.enter(&changing, Event::Relieved, None);
            }
            Err(error) => {
                backoff.failed(now);
                if is_from_disk(&error) {
                    self.enter(&changing, self.event_of(&error), Some(&error.to_string()));
                } else {
                    tracing::warn!(%error, "a saturated log directory cannot come back online yet");
                }
                if self.state() == State::Saturated {
                    // The disk filled up again, so release the ballast to leave space for administrative writes.
                    let _ = self.ballast.release();
                }
            }
        }
        drop(changing);

        self.refresh_space();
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
