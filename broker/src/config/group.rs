//! The group keys, and the broker keys that supply their defaults.

use std::collections::BTreeSet;
use std::time::Duration;

use super::key::{ConfigError, Kind, items};
use super::topic::{TopicKey, keys};
use Kind::{Boolean, Int, List, Long, OneOf, Text};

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
    /// Minimum time between two assignments of a consumer group.
    "consumer.assignment.interval.ms", Int(0), "1000", &[("group.consumer.assignment.interval.ms", 1)];
    /// Minimum time between two assignments of a share group.
    "share.assignment.interval.ms", Int(0), "1000", &[("group.share.assignment.interval.ms", 1)];
    /// Whether members of a share group may renew their locks.
    "share.renew.acknowledge.enable", Boolean, "true", &[];
    /// Topic that takes the records which a share group gives up; empty for none.
    "errors.deadletterqueue.topic.name", Text, "", &[];
    /// Whether a dead letter has the key and value of its record, besides the headers that name it.
    "errors.deadletterqueue.copy.record.enable", Boolean, "false", &[];
    /// Session timeout in streams groups.
    "streams.session.timeout.ms", Int(1), "45000", &[("group.streams.session.timeout.ms", 1)];
    /// Heartbeat interval in streams groups.
    "streams.heartbeat.interval.ms", Int(1), "5000", &[("group.streams.heartbeat.interval.ms", 1)];
    /// Standby tasks for each stateful task.
    "streams.num.standby.replicas", Int(0), "0", &[("group.streams.num.standby.replicas", 1)];
    /// Delay of the first assignment of an empty streams group, so that more members can join.
    "streams.initial.rebalance.delay.ms", Int(0), "3000", &[("group.streams.initial.rebalance.delay.ms", 1)];
    /// Minimum time between two assignments of a streams group.
    "streams.assignment.interval.ms", Int(0), "1000", &[("group.streams.assignment.interval.ms", 1)];
    /// Client tags that members are expected to have. Those that lack one are told so.
    "streams.rack.aware.assignment.tags", List, "", &[("group.streams.rack.aware.assignment.tags", 1)];
    /// Task assignor of a streams group. The only one is sticky.
    "streams.assignor.name", OneOf(&["sticky"]), "sticky", &[];
}

keys! {
    /// The keys that Kafka accepts for groups but does not list.
    GROUP_UNLISTED:
    /// Interval at which members of a streams group report their task offsets.
    "streams.task.offset.interval.ms", Int(15_000), "60000", &[];
    /// Lag up to which the state of a task counts as caught up.
    "streams.acceptable.recovery.lag", Long(0), "10000", &[];
    /// Without effect, as in Kafka 4.4: the assignor gives out no warm-up tasks.
    "streams.num.warmup.replicas", Kind::Between(0, 20), "2", &[];
    /// Without effect: assignors run in the coordinator.
    "consumer.assignor.offload.enable", Boolean, "true", &[("group.consumer.assignor.offload.enable", 1)];
    /// Without effect: assignors run in the coordinator.
    "share.assignor.offload.enable", Boolean, "true", &[("group.share.assignor.offload.enable", 1)];
    /// Without effect: assignors run in the coordinator.
    "streams.assignor.offload.enable", Boolean, "true", &[("group.streams.assignor.offload.enable", 1)];
}

/// Looks up the definition of a group config by name.
#[must_use]
pub fn group_key(name: &str) -> Option<&'static TopicKey> {
    GROUP.iter().chain(GROUP_UNLISTED).find(|key| key.key.name == name)
}

/// Validates the value of a group config.
///
/// # Errors
/// When there is no such key, or it does not take the value.
pub fn check_group(name: &str, value: &str) -> Result<(), ConfigError> {
    let key = group_key(name).ok_or_else(|| ConfigError::new(name, value, "groups have no such key"))?;
    key.key.check(value)?;
    let trimmed = value.trim();
    let allowed = match name {
        "share.auto.offset.reset"
            if !["latest", "earliest"].contains(&trimmed) && duration_of(trimmed).is_none() =>
        {
            "latest, earliest or by_duration:PT… is expected"
        }
        "streams.rack.aware.assignment.tags"
            if !trimmed.is_empty()
                && items(trimmed).collect::<BTreeSet<_>>().len() != trimmed.split(',').count() =>
        {
            "tags must be distinct and not empty"
        }
        "errors.deadletterqueue.topic.name" if trimmed.starts_with("__") => "the name must not start with __",
        _ => return Ok(()),
    };
    Err(ConfigError::new(name, value, allowed))
}

/// Parses `by_duration:` followed by an ISO 8601 duration of days, hours, minutes and seconds.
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

/// Consumes a leading component such as `5H` from `text`, and returns its duration. Returns zero if `unit` is
/// absent.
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
        assert!(check_group("streams.rack.aware.assignment.tags", "zone, zone").is_err());
        assert!(check_group("errors.deadletterqueue.topic.name", "__mine").is_err());
        assert!(check_group("retention.ms", "1").is_err());
    }
}
