//! The disk watermarks of one filesystem, and the pressure level that its free space implies.

use metadata::pressure::Level;
use serde::{Deserialize, Serialize};

use crate::config::PressureConfig;

/// The disk watermarks, expressed in free bytes. A directory is past a watermark when it has less free space than
/// that value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Watermarks {
    pub(crate) low_free_bytes: u64,
    pub(crate) high_free_bytes: u64,
    pub(crate) critical_free_bytes: u64,
    hysteresis_ratio: f64,
}

impl Watermarks {
    pub(crate) fn new(config: &PressureConfig, total_bytes: u64) -> Self {
        let free = |ratio: f64, max_bytes: i64| {
            (((1.0 - ratio) * total_bytes as f64).round() as u64).min(max_bytes.unsigned_abs())
        };
        Self {
            low_free_bytes: free(config.low_ratio, config.low_max_free_bytes),
            high_free_bytes: free(config.high_ratio, config.high_max_free_bytes),
            critical_free_bytes: free(config.critical_ratio, config.critical_max_free_bytes),
            hysteresis_ratio: config.hysteresis_ratio,
        }
    }

    /// The free space below which a directory enters `level`.
    pub(crate) const fn entry_bytes(&self, level: Level) -> u64 {
        match level {
            Level::Normal => u64::MAX,
            Level::Low => self.low_free_bytes,
            Level::High => self.high_free_bytes,
            Level::Critical => self.critical_free_bytes,
        }
    }

    /// The free space at which a directory leaves `level`.
    pub(super) fn exit_bytes(&self, level: Level) -> u64 {
        (self.entry_bytes(level) as f64 * (1.0 + self.hysteresis_ratio)).round() as u64
    }

    /// Returns the pressure level for `usable_bytes` of free space. Dropping below the `previous` level takes more
    /// free space than the threshold for entering it, so that the level does not flap around a watermark.
    pub(super) fn level(&self, previous: Level, usable_bytes: u64) -> Level {
        let limit = |level| if level <= previous { self.exit_bytes(level) } else { self.entry_bytes(level) };
        Level::ALL.into_iter().rfind(|level| usable_bytes < limit(*level)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn watermarks(total_bytes: u64) -> Watermarks {
        Watermarks::new(&PressureConfig::read(&[].into()).unwrap(), total_bytes)
    }

    #[test]
    fn a_level_is_left_at_more_free_space_than_it_is_entered() {
        let mut level = Level::Normal;
        for (usable_bytes, expected) in [
            (150, Level::Normal),
            (149, Level::Low),
            (179, Level::Low),
            (49, Level::Critical),
            (59, Level::Critical),
            (60, Level::High),
            (55, Level::High),
            (120, Level::Low),
            (180, Level::Normal),
            (160, Level::Normal),
        ] {
            level = watermarks(1000).level(level, usable_bytes);
            assert_eq!(level, expected, "{usable_bytes} bytes free");
        }
    }

    #[test]
    fn a_large_disk_needs_no_more_than_the_caps() {
        let large = watermarks(16_000 * GIB);
        assert_eq!(large.level(Level::Normal, 640 * GIB), Level::Normal, "96% used");
        assert_eq!(large.level(Level::Normal, 19 * GIB), Level::Critical);
    }

    #[test]
    fn a_ratio_of_one_turns_a_watermark_off() {
        let config = PressureConfig { critical_ratio: 1.0, ..PressureConfig::read(&[].into()).unwrap() };
        assert_eq!(Watermarks::new(&config, 1000).level(Level::Critical, 0), Level::High);
    }
}
