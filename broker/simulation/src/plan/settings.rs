//! Draws settings from the broker's own tables: mostly the default, otherwise one end of the key's range.
//!
//! A new key is drawn without a change here. Only keys whose ends leave no working cluster need an entry.

use broker::config::{BROKER, Key, Kind, TOPIC, Update};

use super::Settings;
use crate::random::Random;

/// Keys that contain one of these are not drawn here.
const EXCLUDED: &[&str] = &[
    // The plan decides them, or the checks need to know them for each topic.
    "node.id",
    "replication.factor",
    "min.insync",
    "min.isr",
    "cleanup.policy",
    "retention",
    "unclean.",
    "storage.enable",
    "storage.system",
    "delete.topic",
    "copy.disable",
    "delete.on.disable",
    // They are not simulated.
    "sasl.",
    "ssl.",
    "delegation.",
    "authentication",
    "acl",
    "telemetry",
    "deadletter",
    // They only refuse clients, or must agree with other keys.
    "max.connection",
    "max.size",
    "max.share.sessions",
    "socket.request",
    "timestamp.before",
    "timestamp.after",
    "decompressed",
    "group.min.",
    "group.max.",
    "group.consumer.",
    "group.share.",
    "group.streams.",
    "watermark",
    "transaction.max",
    "expiration",
    "metadata.max",
    "size.limit",
    "hours",
];

/// The ends of the range in which a cluster works, for keys that contain the text. The first entry applies.
const WORKING: &[(&str, i64, i64)] = &[
    ("election.timeout", 500, 3000),
    ("broker.heartbeat", 200, 3000),
    ("broker.session", 9000, 30_000),
    ("replica.lag.time", 3000, 60_000),
    ("wait.max.ms", 100, 1500),
    ("max.wait.ms", 100, 1500),
    ("stall.timeout", 3000, 120_000),
    ("ballast.bytes", 8 << 20, 64 << 20),
    ("connections.max.idle", 10_000, -1),
    ("shutdown.wait", 0, 15_000),
    ("rebalance.delay", 0, 10_000),
    ("copy.lag", 0, 1000),
    ("fill.warning", 0, 3_600_000),
    ("fill.window", 1000, 60_000),
    ("num.partitions", 1, 3),
    ("threads", 1, 16),
    ("pool.size", 1, 16),
    ("fetchers", 1, 4),
    ("window", 1, 30),
    ("message.max.bytes", 128 << 10, i32::MAX as i64),
    ("max.message.bytes", 128 << 10, i32::MAX as i64),
    ("segment.bytes", 1 << 20, i32::MAX as i64),
    ("queued.max", 1 << 20, -1),
    ("buffer.size", 1 << 20, 1 << 30),
    ("scrub.bytes", 1 << 20, i64::MAX),
    ("per.second", 256 << 10, i64::MAX),
    ("throttled.rate", 256 << 10, i64::MAX),
    ("zstd.level", -100, 9),
    ("roll.ms", 5000, i64::MAX),
    ("segment.ms", 1000, i64::MAX),
    ("max.compaction.lag", 1000, i64::MAX),
    ("min.compaction.lag", 0, 1000),
    ("index.size", 48, i32::MAX as i64),
    ("segment.index", 24, i32::MAX as i64),
    ("flush.interval.ms", 0, i64::MAX),
    ("scrub.interval", 60_000, i64::MAX),
    ("offsets.commit.timeout", 1000, 10_000),
    ("request.timeout", 5000, 30_000),
    ("fetch.backoff", 100, 5000),
    ("interval.seconds", 1, 3600),
    ("interval.ms", 2000, 60_000),
    ("backoff.ms", 1000, 60_000),
];

/// One end of the key's range, if it is a key that is drawn.
fn extreme(key: &Key, random: &mut Random) -> Option<(String, String)> {
    if EXCLUDED.iter().any(|text| key.name.contains(text)) {
        return None;
    }
    let (low, high) = match key.kind {
        Kind::Boolean => return Some((key.name.into(), (key.default? != "true").to_string())),
        Kind::Ratio => return Some((key.name.into(), random.pick(&["0", "1"]).into())),
        Kind::OneOf(words) => return Some((key.name.into(), random.pick(words).into())),
        Kind::Int(low) => (low.into(), i32::MAX.into()),
        Kind::Between(low, high) => (low.into(), high.into()),
        Kind::Long(low) => (low, i64::MAX),
        Kind::Text | Kind::List | Kind::SomeOf(_) => return None,
    };
    let working = WORKING.iter().find(|(text, ..)| key.name.contains(text));
    let (low, high) = working.map_or((low, high), |(_, low, high)| (*low, *high));
    Some((key.name.into(), random.pick(&[low, high]).to_string()))
}

fn draw<'a>(keys: impl Iterator<Item = &'a Key>, random: &mut Random) -> Settings {
    let percent = random.pick(&[0, 3, 3, 15]);
    let mut settings = Settings::new();
    for key in keys {
        if random.percent(percent) {
            settings.extend(extreme(key, random));
        }
    }
    settings
}

pub(super) fn of_brokers(random: &mut Random) -> Settings {
    draw(BROKER.iter(), random)
}

pub(super) fn of_topic(random: &mut Random) -> Settings {
    draw(TOPIC.iter().map(|it| &it.key), random)
}

fn one(keys: &[&Key], random: &mut Random) -> (String, String) {
    loop {
        if let Some(setting) = extreme(random.pick(keys), random) {
            return setting;
        }
    }
}

pub(super) fn change_of_cluster(random: &mut Random) -> (String, String) {
    one(&Vec::from_iter(BROKER.iter().filter(|key| key.update == Update::ClusterWide)), random)
}

pub(super) fn change_of_topic(random: &mut Random) -> (String, String) {
    one(&Vec::from_iter(TOPIC.iter().map(|it| &it.key)), random)
}
