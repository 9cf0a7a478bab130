//! Parsers for the arguments that several commands share.

use anyhow::{Context as _, ensure};
use wire::ids::{BrokerId, TopicName, TopicPartition};

pub(super) fn topic(text: &str) -> anyhow::Result<String> {
    ensure!(
        TopicName::is_valid(text),
        "a topic's name has 1 to 249 letters, digits, dots, underscores or dashes"
    );
    Ok(text.to_owned())
}

pub(super) fn index(text: &str) -> anyhow::Result<i32> {
    text.trim().parse().ok().filter(|index| *index >= 0).context("a partition is a number from 0")
}

pub(super) fn offset(text: &str) -> anyhow::Result<i64> {
    text.parse().ok().filter(|offset| *offset >= 0).context("an offset is a number from 0")
}

/// Parses `TOPIC-PARTITION`.
pub(super) fn partition(text: &str) -> anyhow::Result<TopicPartition> {
    let split = text.rsplit_once('-').and_then(|(name, number)| Some((name, index(number).ok()?)));
    let (name, number) = split.context("a partition is TOPIC-NUMBER, such as orders-0")?;
    Ok(TopicPartition::new(topic(name)?, number))
}

pub(super) fn broker(text: &str) -> anyhow::Result<BrokerId> {
    text.trim().parse().ok().filter(|id| *id >= 0).map(BrokerId).context("a node's id is a number from 0")
}

/// The brokers of one partition, the preferred leader first.
#[derive(Clone, Debug)]
pub(super) struct Replicas(pub(super) Vec<BrokerId>);

pub(super) fn replicas(text: &str) -> anyhow::Result<Replicas> {
    let mut brokers = Vec::new();
    for id in text.split(',').map(broker) {
        let id = id?;
        ensure!(!brokers.contains(&id), "broker {id} is named twice");
        brokers.push(id);
    }
    Ok(Replicas(brokers))
}

/// Parses `PARTITION=OFFSET`.
pub(super) fn partition_offset(text: &str) -> anyhow::Result<(i32, i64)> {
    let (partition, offset) = text.split_once('=').context("PARTITION=OFFSET is expected, such as 0=1200")?;
    Ok((index(partition)?, self::offset(offset)?))
}

/// Parses a `KEY=VALUE` config, and converts a value with a unit, such as `7d`, to the plain number that brokers
/// expect.
pub(super) fn setting(text: &str) -> anyhow::Result<(String, String)> {
    let split = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let (key, value) = split.context("KEY=VALUE is expected, such as retention.ms=7d")?;
    Ok((key.to_owned(), config_value(key, value)?))
}

/// Converts a duration to milliseconds or a size to bytes, if the key's name indicates that unit.
fn config_value(key: &str, value: &str) -> anyhow::Result<String> {
    if value.is_empty() || value.trim().parse::<i64>().is_ok() {
        return Ok(value.to_owned());
    }
    if key.ends_with(".ms") {
        return Ok(units::duration(value)?.as_millis().to_string());
    }
    if [".bytes", ".bytes.per.second", ".throttled.rate"].iter().any(|suffix| key.ends_with(suffix)) {
        // Pass a number without a unit through unchanged, even if it is not an integer:
        // `log.cleaner.io.max.bytes.per.second` takes a floating-point value.
        let is_number = value.parse::<f64>().is_ok();
        return Ok(if is_number { value.to_owned() } else { units::size(value)?.to_string() });
    }
    Ok(value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_split_at_its_last_dash() {
        assert_eq!(partition("-a.b-1-20").unwrap(), TopicPartition::new("-a.b-1", 20));
        for text in ["orders", "orders-", "-0", "a b-0", "orders-99999999999"] {
            assert!(partition(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_and_durations_become_numbers() {
        let value = |text| setting(text).map(|(_, value)| value).ok();
        assert_eq!(value("retention.ms=1h30m").as_deref(), Some("5400000"));
        assert_eq!(value("retention.ms=-1").as_deref(), Some("-1"));
        assert_eq!(value("retention.bytes=1GiB").as_deref(), Some("1073741824"));
        assert_eq!(value("leader.replication.throttled.rate=10MB").as_deref(), Some("10000000"));
        assert_eq!(value("sasl.jaas.config=a=\"1h\"").as_deref(), Some("a=\"1h\""));
        assert_eq!(
            [value("retention.ms=1GiB"), value("retention.bytes=soon"), value("=1")],
            [None, None, None]
        );
    }
}
