//! Forecasts when a filesystem will run out of inodes, and applies the disk watermarks to its inode usage.

use std::time::{Duration, Instant};

use metadata::pressure::Level;
use serde::{Deserialize, Serialize};
use storage::Inodes;

use super::trend::{TopicBytes, Trend, Usage};
use super::watermarks::Watermarks;
use crate::config::PressureConfig;

/// The factor for converting the disk watermarks' `max.free.bytes` settings to a number of inodes. It is ext4's
/// default ratio of bytes to inodes.
const BYTES_PER_INODE: u64 = 16 << 10;

/// The inode usage of one log directory's filesystem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InodePressure {
    pub(crate) total: u64,
    pub(crate) free: u64,
    /// The estimated time until inodes run out; `None` unless their use is growing.
    pub(crate) seconds_to_full: Option<u64>,
    pub(crate) watermark_level: Level,
    /// The number of inodes to free for the directory to be online and below the high disk watermark.
    pub(crate) excess: u64,
    /// Whether inodes are past a watermark, will run out soon, or keep the directory saturated.
    pub(crate) is_short: bool,
}

/// The state of one filesystem's inodes between measurements.
#[derive(Debug, Default)]
pub(super) struct InodeHistory {
    level: Level,
    trend: Trend,
}

impl InodeHistory {
    pub(super) fn observe(
        &mut self,
        config: &PressureConfig,
        inodes: Inodes,
        is_saturated: bool,
        now: Instant,
    ) -> InodePressure {
        let watermarks = Watermarks::new(config, inodes.total.saturating_mul(BYTES_PER_INODE));
        self.level = watermarks.level(self.level, inodes.free.saturating_mul(BYTES_PER_INODE));

        let used = inodes.total.saturating_sub(inodes.free).saturating_sub(inodes.ballast);
        // Scale inodes to bytes, because `Trend` would round a rate below one inode per second to 0.
        let usage = Usage {
            at: now,
            used_bytes: used.saturating_mul(BYTES_PER_INODE),
            usable_bytes: inodes.free.saturating_mul(BYTES_PER_INODE),
        };
        let window = Duration::from_millis(config.fill_window_ms.unsigned_abs());
        let seconds_to_full = self.trend.observe(usage, window, TopicBytes::new).seconds_to_full;
        let is_full_soon =
            seconds_to_full.is_some_and(|left| left < config.fill_warning_ms.unsigned_abs() / 1000);

        let below_high =
            if self.level >= Level::High { watermarks.exit_bytes(Level::High) / BYTES_PER_INODE } else { 0 };
        let wanted = if is_saturated { below_high + inodes.needed_to_return } else { below_high };
        let excess = wanted.saturating_sub(inodes.free);
        InodePressure {
            total: inodes.total,
            free: inodes.free,
            seconds_to_full,
            watermark_level: self.level,
            excess,
            is_short: self.level > Level::Normal || is_full_soon || excess > 0,
        }
    }
}
