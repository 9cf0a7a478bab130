//! Decides how many bytes a broker uploads at a time, from how long its last writes took.
//!
//! The only sign of a write's progress is the store's response: the kernel and any proxy take megabytes long before
//! the store does. So uploads are cut into parts that the link carries in about a third of the timeout. For example,
//! with a timeout of 30 s and a link of 100 kB/s, the window is 1 MB, and two parts of 500 kB are sent at a time.

use std::time::Duration;

/// The size of a part, unless the link is slow. A part may exceed its size by one block.
pub(super) const PART_BYTES_MAX: usize = 7 << 19;
/// The size of a part on the slowest links. Smaller ones would make too many objects.
pub(super) const PART_BYTES_MIN: usize = 256 << 10;
/// The time of a smaller write shows the store's latency rather than the link's speed.
pub(super) const MEASURED_BYTES_MIN: usize = 16 << 10;
const WINDOW_BYTES_MIN: usize = 32 << 10;
/// The window grows to at most this many times the bytes that the link has carried at once, because a link can pass
/// a short burst much faster than it sustains.
const GROWTH_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct Window {
    timeout: Duration,
    bytes: usize,
    /// Whether a write has ever taken longer than planned. Until then, `bytes` is only a lower bound.
    is_measured: bool,
}

impl Window {
    pub(super) const fn new(timeout: Duration, bytes: usize) -> Self {
        Self { timeout, bytes, is_measured: false }
    }

    /// The size of the next part.
    pub(super) fn part_bytes(&self) -> usize {
        (self.bytes / 2).clamp(PART_BYTES_MIN, PART_BYTES_MAX)
    }

    /// Whether a part may join the `parts` that are under way, which have `bytes` in total. A part that exceeds a
    /// measured window can take long to time out, so it never has the link to itself.
    pub(super) const fn has_room(&self, parts: usize, bytes: usize) -> bool {
        bytes < self.bytes || (self.is_measured && parts < 2)
    }

    /// The timeout of a write. It is longer for an object that is too large for the link and cannot be cut, such as a
    /// single batch or a manifest.
    pub(super) fn timeout_for(&self, bytes: usize) -> Duration {
        if self.is_measured && 2 * bytes > self.bytes {
            self.timeout.saturating_mul(u32::try_from((2 * bytes).div_ceil(self.bytes)).unwrap_or(u32::MAX))
        } else {
            self.timeout
        }
    }

    /// Records that the link has carried `bytes` in `time`. For a write that timed out, that is an upper bound.
    pub(super) fn record(&mut self, bytes: usize, time: Duration) {
        let planned = self.timeout / 3;
        let fitting = (bytes as u128 * planned.as_micros()) / time.as_micros().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        if time > planned {
            (self.bytes, self.is_measured) = (fitting.max(WINDOW_BYTES_MIN), true);
        } else {
            self.bytes = self.bytes.max(fitting.min(bytes.saturating_mul(GROWTH_MAX)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Fills the window with parts of at least `batch_bytes`, and sends them over a link of `rate` bytes per second.
    /// Returns their number, or `None` if they time out.
    fn send(window: &mut Window, batch_bytes: usize, rate: usize) -> Option<usize> {
        let size = window.part_bytes().max(batch_bytes);
        let parts = (1..10).find(|parts| !window.has_room(*parts, parts * size)).unwrap_or(10);
        let (time, timeout) =
            (Duration::from_secs_f64((parts * size) as f64 / rate as f64), window.timeout_for(size));
        if time > timeout {
            window.record(size, timeout);
            return None;
        }
        window.record(parts * size, time);
        Some(parts)
    }

    #[test]
    fn no_write_times_out_on_a_steady_link() {
        for rate in [10_000, 30_000, 100_000, 1_000_000, 10_000_000] {
            let mut window = Window::new(TIMEOUT, PART_BYTES_MIN);
            assert!((0..100).all(|_| send(&mut window, 1000, rate).is_some()), "{rate} bytes per second");
        }
    }

    #[test]
    fn a_fast_link_soon_gets_whole_parts_and_the_plain_timeout() {
        let mut window = Window::new(TIMEOUT, PART_BYTES_MIN);
        assert_eq!(window.timeout_for(100 << 20), TIMEOUT);
        let parts = [(); 4].map(|()| send(&mut window, 1000, 100_000_000).unwrap());
        assert_eq!((parts[3], window.part_bytes()), (10, PART_BYTES_MAX));
    }

    #[test]
    fn the_window_follows_a_link_that_slows_down_and_recovers() {
        for batch_bytes in [1000, 1 << 20, 10 << 20] {
            for rate in [5_000, 50_000, 500_000] {
                let mut window = Window::new(TIMEOUT, 100 << 20);
                let results = [(); 20].map(|()| send(&mut window, batch_bytes, rate));
                assert!(results[4..].iter().all(Option::is_some), "{batch_bytes} at {rate}: {results:?}");
                let results = [(); 4].map(|()| send(&mut window, batch_bytes, 100_000_000));
                assert_eq!((results[3], window.timeout_for(batch_bytes)), (Some(10), TIMEOUT));
            }
        }
    }
}
