//! A group's keys, and the broker's keys that stand in where a group sets nothing.

use std::time::Duration;

use super::key::{ConfigError, Kind};
use super::topic::{TopicKey, keys};
use Kind::{Int, OneOf, Text};

keys! {
    /// Every key that groups can set. All take effect at once.
    GROUP:
    /// Heartbeat interval in share groups.
    "share.heartbeat.interval.ms", Int(1), "5000", &[("group.share.heartbeat.interval.ms", 1)];
    /// Session timeout in share groups.
    "share.session.timeout.ms", Int(1), "45000", &[("group.share.session.timeout.ms", 1)];
    /// Maximum delivery attempts for a record in a share group.
    "share.delivery.count.limit", Int(2), "5", &[("group.share.delivery.count.limit", 1)];
    /// Duration of a share group member's lock on an acquired record.
    "share.record.lock.duration.ms", Int(1000), "30000", &[("group.share.record.lock.duration.ms", 1)];
    /// Maximum number of in-flight records per share partition.
    "share.partition.max.record.locks", Int(100), "2000", &[("group.share.partition.max.record.locks", 1)];
    /// Start offset of a new share partition: latest, earliest, or by_duration: and an ISO 8601 duration,
    /// such as by_duration:PT1H.
    "share.auto.offset.reset", Text, "latest", &[];
    /// Whether a share group gets records of transactions that are open or were aborted.
    "share.isolation.level", OneOf(&["read_committed", "read_uncommitted"]), "read_uncommitted", &[];
    /// Heartbeat interval in groups of the consumer protocol.
    "consumer.heartbeat.interval.ms", Int(1), "5000", &[("group.consumer.heartbeat.interval.ms", 1)];
    /// Session timeout in groups of the consumer protocol.
    "consumer.session.timeout.ms", Int(1), "45000", &[("group.consumer.session.timeout.ms", 1)];
}

/// The group's key of that name.
#[must_use]
pub fn group_key(name: &str) -> Option<&'static TopicKey> {
    GROUP.iter().find(|key| key.key.name == name)
}

/// Checks a value for a group.
///
/// # Errors
/// When there is no such key, or it does not take the value.
pub fn check_group(name: &str, value: &str) -> Result<(), ConfigError> {
    let key = group_key(name).ok_or_else(|| ConfigError::new(name, value, "groups have no such key"))?;
    key.key.check(value)?;
    let begins = ["latest", "earliest"].contains(&value) || duration_of(value).is_some();
    if name == "share.auto.offset.reset" && !begins {
        let allowed = "latest, earliest or by_duration:PT… is expected";
        return Err(ConfigError::new(name, value, allowed));
    }
    Ok(())
}

/// The age in `by_duration:` and an ISO 8601 duration of days, hours, minutes and seconds.
#[must_use]
pub fn duration_of(value: &str) -> Option<Duration> {
    let duration = value.strip_prefix("by_duration:P").filter(|duration| !duration.is_empty())?;
    let (mut date, mut time) = duration.split_once('T').unwrap_or((duration, ""));
    let days = part(&mut date, 'D', 86_400.0)?;
    let hours = part(&mut time, 'H', 3_600.0)?;
    let minutes = part(&mut time, 'M', 60.0)?;
    let seconds = part(&mut time, 'S', 1.0)?;
    (date.is_empty() && time.is_empty()).then_some(days + hours + minutes + seconds)
}

/// Takes the number before `unit` off the front, if the text has that unit.
fn part(text: &mut &str, unit: char, unit_s: f64) -> Option<Duration> {
    let Some((number, rest)) = text.split_once(unit) else { return Some(Duration::ZERO) };
    *text = rest;
    Duration::try_from_secs_f64(number.parse::<f64>().ok()? * unit_s).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_java_writes_them() {
        let seconds = |value: &str| duration_of(value).map(|duration| duration.as_secs_f64());
        assert_eq!(seconds("by_duration:PT1H30M"), Some(5_400.0));
        assert_eq!(seconds("by_duration:P2DT0.5S"), Some(172_800.5));
        assert_eq!(seconds("by_duration:P1D"), Some(86_400.0));
        for wrong in [
            "by_duration:P",
            "by_duration:PT-1H",
            "by_duration:1H",
            "PT1H",
            "by_duration:PT1X",
            "by_duration:P1X",
        ] {
            assert_eq!(seconds(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_groups_values_are_checked() {
        assert!(check_group("share.auto.offset.reset", "earliest").is_ok());
        assert!(check_group("share.auto.offset.reset", "soon").is_err());
        assert!(check_group("share.isolation.level", "none").is_err());
        assert!(check_group("retention.ms", "1").is_err());
    }
}
