//! Validates config values whose syntax is stricter than their declared type.

use super::key::items;

/// The keys that take any floating-point number. They are declared as `Text`.
pub(crate) const DOUBLES: [&str; 2] =
    ["log.cleaner.io.buffer.load.factor", "log.cleaner.io.max.bytes.per.second"];

/// Applies key-specific syntax checks to a value that has already passed its type check. The error describes the
/// allowed values.
pub(super) fn check(key: &str, value: &str) -> Result<(), String> {
    let (is_valid, allowed) = match key {
        "process.roles" => (!value.is_empty(), "broker, controller or both are expected"),
        "leader.replication.throttled.replicas" | "follower.replication.throttled.replicas" => {
            (value == "*" || items(value).all(is_replica), "* or a list of partition:broker is expected")
        }
        "connections.max.idle.ms" => (value.parse() != Ok(0), "a time, or -1 for no limit, is expected"),
        "group.consumer.migration.policy" => (
            ["bidirectional", "upgrade", "downgrade", "disabled"]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(value)),
            "one of bidirectional, upgrade, downgrade, disabled is expected",
        ),
        "max.connections.per.ip.overrides" => {
            (items(value).all(|item| host_limit(item).is_some()), "a list of host:count is expected")
        }
        "client.telemetry.otlp.endpoint" => {
            let is_http = |url: hyper::Uri| url.scheme_str() == Some("http") && url.host().is_some();
            (value.parse().is_ok_and(is_http), "a URL such as http://localhost:4318/v1/metrics is expected")
        }
        "metric.reporters" => (
            items(value).all(|class| class == "org.apache.kafka.common.metrics.JmxReporter"),
            "Plimsoll loads no Java plugins",
        ),
        _ if DOUBLES.contains(&key) => (value.parse::<f64>().is_ok(), "a number is expected"),
        _ => return Ok(()),
    };
    if is_valid { Ok(()) } else { Err(allowed.to_owned()) }
}

fn is_replica(item: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    item.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
}

fn host_limit(item: &str) -> Option<(&str, usize)> {
    let (host, count) = item.rsplit_once(':')?;
    let host = host.trim().trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() { None } else { Some((host, count.trim().parse().ok()?)) }
}

/// The hosts and counts in `max.connections.per.ip.overrides`.
pub(crate) fn host_limits(value: &str) -> impl Iterator<Item = (&str, usize)> {
    items(value).filter_map(host_limit)
}
