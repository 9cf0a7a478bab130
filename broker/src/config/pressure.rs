//! The broker configs that control what happens when a log directory runs low on space.

use super::key::ConfigError;
use super::key::Kind::{Long, OneOf, Ratio, Text};
use super::table::keys;

keys! {
    /// The typed values of the keys for a log directory that is filling.
    PressureConfig,
    /// The definitions of the disk pressure keys.
    PRESSURE,
    []

    /// Period over which a log directory's fill rate and the growth of its topics are measured.
    fill_window_ms: i64 = "log.dir.fill.window.ms", Long(1000), Some("60000"), ClusterWide;
    /// A warning is logged when a log directory is estimated to be full within this time; 0 for none.
    fill_warning_ms: i64 = "log.dir.fill.warning.ms", Long(0), Some("3600000"), ClusterWide;
    /// Used fraction of a filesystem above which the broker warns and new replicas go elsewhere; 1 for never.
    low_ratio: f64 = "log.dir.watermark.low.ratio", Ratio, Some("0.85"), ClusterWide;
    /// Free space that is always enough for the low watermark.
    low_max_free_bytes: i64 = "log.dir.watermark.low.max.free.bytes", Long(0), Some("214748364800"), ClusterWide;
    /// Used fraction above which log.dir.pressure.move.scope and disk.pressure.retention.ms apply; 1 for never.
    high_ratio: f64 = "log.dir.watermark.high.ratio", Ratio, Some("0.9"), ClusterWide;
    /// Free space that is always enough for the high disk watermark.
    high_max_free_bytes: i64 = "log.dir.watermark.high.max.free.bytes", Long(0), Some("107374182400"), ClusterWide;
    /// Used fraction above which log.dir.pressure.produce.bytes.per.second applies; 1 for never.
    critical_ratio: f64 = "log.dir.watermark.critical.ratio", Ratio, Some("0.95"), ClusterWide;
    /// Free space that is always enough for the critical watermark.
    critical_max_free_bytes: i64 = "log.dir.watermark.critical.max.free.bytes", Long(0), Some("21474836480"), ClusterWide;
    /// Fraction by which the free space must exceed a watermark before a directory is below it again.
    hysteresis_ratio: f64 = "log.dir.watermark.hysteresis.ratio", Ratio, Some("0.2"), ClusterWide;
    /// Rate shared by the producers of all partitions with a replica in a directory that is past the critical
    /// watermark; -1 for no limit, 0 to refuse their records.
    produce_bytes_per_second: i64 = "log.dir.pressure.produce.bytes.per.second", Long(-1), Some("-1"), ClusterWide;
    /// Where replicas move automatically from a directory that is past the high disk watermark: none, to other
    /// directories of the broker, or to any in the cluster.
    move_scope: String = "log.dir.pressure.move.scope", OneOf(&["none", "broker", "cluster"]), Some("none"), ClusterWide;
    /// Rate at which a broker receives replicas that move automatically.
    move_bytes_per_second: i64 = "log.dir.pressure.move.bytes.per.second", Long(1), Some("52428800"), ClusterWide;
    /// Rate shared by all moves between the log directories of a broker.
    alter_log_dirs_bytes_per_second: i64 = "replica.alter.log.dirs.io.max.bytes.per.second", Long(0), Some("9223372036854775807"), ClusterWide;
    /// Set by the broker itself: its directories that are past a watermark.
    published_levels: Option<String> = "log.dir.pressure.levels", Text, None, PerBroker;
    /// Set by the broker itself: the replica that it is moving automatically, and the space reserved for it.
    published_move: Option<String> = "log.dir.pressure.move", Text, None, PerBroker;
}

impl PressureConfig {
    /// Checks that a filling directory passes the disk watermarks in the order low, high, critical.
    ///
    /// # Errors
    /// At the first key that is out of order.
    pub fn check(&self) -> Result<(), ConfigError> {
        let low = ("low", self.low_ratio, self.low_max_free_bytes);
        let high = ("high", self.high_ratio, self.high_max_free_bytes);
        let critical = ("critical", self.critical_ratio, self.critical_max_free_bytes);
        for ((first, first_ratio, first_bytes), (name, ratio, bytes)) in [(low, high), (high, critical)] {
            let refuse = |suffix: &str, value: String, bound: &str, limit: String| {
                let allowed =
                    format!("it must be {bound} log.dir.watermark.{first}.{suffix}, which is {limit}");
                Err(ConfigError::new(&format!("log.dir.watermark.{name}.{suffix}"), &value, allowed))
            };
            if ratio < first_ratio {
                return refuse("ratio", ratio.to_string(), "at least", first_ratio.to_string());
            }
            if bytes > first_bytes {
                return refuse("max.free.bytes", bytes.to_string(), "at most", first_bytes.to_string());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use metadata::pressure::{DirectoryLevels, PlannedMove};

    use super::*;

    fn check(key: &str, value: &str) -> Result<(), ConfigError> {
        PressureConfig::read(&[(key.to_owned(), value.to_owned())].into())?.check()
    }

    #[test]
    fn watermarks_out_of_order_are_refused_with_both_keys() {
        assert_eq!(check("log.dir.watermark.low.ratio", "0.9"), Ok(()));
        for (key, value, other) in [
            ("log.dir.watermark.low.ratio", "0.91", "high.ratio"),
            ("log.dir.watermark.critical.ratio", "0.5", "high.ratio"),
            ("log.dir.watermark.high.max.free.bytes", "1", "critical.max.free.bytes"),
        ] {
            let error = check(key, value).unwrap_err().to_string();
            assert!(error.contains(key) && error.contains(other), "{error}");
        }
    }

    #[test]
    fn the_published_keys_are_known() {
        for name in [DirectoryLevels::KEY, PlannedMove::KEY] {
            assert!(PRESSURE.iter().any(|key| key.name == name), "{name}");
        }
    }
}
