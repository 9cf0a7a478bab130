//! The limits that a broker sets for the configs of groups.

use std::ops::RangeInclusive;

use super::{BrokerConfig, ConfigError, GroupsConfig, Properties};

/// Validates a group config update: changed values must be within the broker's bounds, and heartbeat intervals
/// below session timeouts. Unchanged values are not checked against the bounds.
///
/// # Errors
/// At the first value that is not allowed.
pub fn check_group_configs(
    own: &Properties,
    changed: &[&str],
    broker: &BrokerConfig,
) -> Result<(), ConfigError> {
    for (key, value) in changed.iter().filter_map(|key| own.get_key_value(*key)) {
        if let Some((range, number)) = bounds(key, &broker.groups).zip(value.trim().parse().ok())
            && !range.contains(&number)
        {
            let allowed = format!("this cluster allows {} to {}", range.start(), range.end());
            return Err(ConfigError::new(key, value, allowed));
        }
    }
    let groups = &broker.groups;
    check_timeouts(
        own,
        "consumer",
        broker.group_consumer_session_timeout_ms,
        broker.group_consumer_heartbeat_interval_ms,
    )?;
    check_timeouts(
        own,
        "share",
        broker.group_share_session_timeout_ms,
        broker.group_share_heartbeat_interval_ms,
    )?;
    check_timeouts(own, "streams", groups.streams_session_timeout_ms, groups.streams_heartbeat_interval_ms)
}

pub(super) fn bounds(key: &str, config: &GroupsConfig) -> Option<RangeInclusive<i32>> {
    Some(match key {
        "consumer.assignment.interval.ms" => {
            config.consumer_min_assignment_interval_ms..=config.consumer_max_assignment_interval_ms
        }
        "consumer.heartbeat.interval.ms" => {
            config.consumer_min_heartbeat_interval_ms..=config.consumer_max_heartbeat_interval_ms
        }
        "consumer.session.timeout.ms" => {
            config.consumer_min_session_timeout_ms..=config.consumer_max_session_timeout_ms
        }
        "share.assignment.interval.ms" => {
            config.share_min_assignment_interval_ms..=config.share_max_assignment_interval_ms
        }
        "share.heartbeat.interval.ms" => {
            config.share_min_heartbeat_interval_ms..=config.share_max_heartbeat_interval_ms
        }
        "share.session.timeout.ms" => {
            config.share_min_session_timeout_ms..=config.share_max_session_timeout_ms
        }
        "streams.assignment.interval.ms" => {
            config.streams_min_assignment_interval_ms..=config.streams_max_assignment_interval_ms
        }
        "streams.heartbeat.interval.ms" => {
            config.streams_min_heartbeat_interval_ms..=config.streams_max_heartbeat_interval_ms
        }
        "streams.session.timeout.ms" => {
            config.streams_min_session_timeout_ms..=config.streams_max_session_timeout_ms
        }
        "share.delivery.count.limit" => {
            config.share_min_delivery_count_limit..=config.share_max_delivery_count_limit
        }
        "share.partition.max.record.locks" => {
            config.share_min_partition_max_record_locks..=config.share_max_partition_max_record_locks
        }
        "share.record.lock.duration.ms" => {
            config.share_min_record_lock_duration_ms..=config.share_max_record_lock_duration_ms
        }
        "streams.num.standby.replicas" => 0..=config.streams_max_standby_replicas,
        _ => return None,
    })
}

fn check_timeouts(
    own: &Properties,
    protocol: &str,
    session_ms: i32,
    heartbeat_ms: i32,
) -> Result<(), ConfigError> {
    let session_key = format!("{protocol}.session.timeout.ms");
    let heartbeat_key = format!("{protocol}.heartbeat.interval.ms");
    let number = |key: &String| own.get(key).and_then(|value| value.trim().parse::<i32>().ok());
    let session = number(&session_key);
    let heartbeat = number(&heartbeat_key);
    let session_ms = session.unwrap_or(session_ms);
    let heartbeat_ms = heartbeat.unwrap_or(heartbeat_ms);
    if session.or(heartbeat).is_some() && session_ms <= heartbeat_ms {
        let allowed = format!("it must be greater than {heartbeat_key}, which is {heartbeat_ms}");
        return Err(ConfigError::new(&session_key, &session_ms.to_string(), allowed));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(own: &[(&str, &str)], broker: &[(&str, &str)]) -> bool {
        let properties = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        let changed: Vec<_> = own.iter().map(|(key, _)| *key).collect();
        let broker =
            [broker, &[("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")]]
                .concat();
        let broker = BrokerConfig::read(&properties(&broker)).unwrap();
        check_group_configs(&properties(own), &changed, &broker).is_ok()
    }

    #[test]
    fn the_broker_bounds_a_groups_values() {
        let fast = [("consumer.heartbeat.interval.ms", "100")];
        assert!(!is_allowed(&fast, &[]));
        assert!(is_allowed(&fast, &[("group.consumer.min.heartbeat.interval.ms", "100")]));
        assert!(is_allowed(&[("streams.num.standby.replicas", "2")], &[]));
        assert!(!is_allowed(&[("streams.num.standby.replicas", "3")], &[]));
    }

    #[test]
    fn a_session_must_outlast_the_heartbeat_interval() {
        let broker = [("group.streams.min.session.timeout.ms", "1")];
        assert!(!is_allowed(&[("streams.session.timeout.ms", "5000")], &broker));
        assert!(is_allowed(&[("streams.session.timeout.ms", "5001")], &broker));
    }
}
