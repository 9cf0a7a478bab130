//! Draws a cluster and its topics.

use super::{Cluster, Quorum, Settings, Topic, settings};
use crate::random::Random;

fn set(settings: &mut Settings, key: &str, value: impl ToString) {
    settings.insert(key.into(), value.to_string());
}

pub(super) fn draw(random: &mut Random) -> Cluster {
    // The number of controllers, and the first and last broker.
    let shapes = [
        (1, 1, 1),
        (1, 1, 2),
        (1, 2, 3),
        (1, 2, 4),
        (1, 2, 4),
        (1, 2, 4),
        (3, 1, 3),
        (3, 1, 3),
        (3, 2, 5),
        (5, 3, 5),
    ];
    let (controllers, first, last) = random.pick(&shapes);
    let brokers: Vec<_> = (first..=last).collect();
    let is_tiered = random.percent(30);
    let features = ["transaction.version=1", "eligible.leader.replicas.version=0"];
    Cluster {
        controllers,
        quorum: random.pick(&[Quorum::Static, Quorum::Dynamic, Quorum::Grown]),
        log_dirs: random.pick(&[1, 1, 2]),
        shares_metadata_disk: random.percent(30),
        is_tiered,
        settings: draw_settings(brokers.len(), random),
        features: features.into_iter().filter(|_| random.percent(10)).map(Into::into).collect(),
        disk_mib: random.pick(&[256, 1024, 8192]),
        disk_inodes: random.pick(&[1 << 14, 1 << 20]),
        disk_delayed_percent: random.pick(&[0, 2, 2, 20]),
        disk_delay_ms_max: random.pick(&[0, 3, 3, 30]),
        latency_ms_max: random.pick(&[1, 1, 20]),
        preemption_percent: random.pick(&[0, 10, 50]),
        timer_slack_ms: random.pick(&[1, 20, 50, 50, 50, 50]),
        processors: random.pick(&[1, 1, 2]),
        open_files_max: random.pick(&[1024, 1 << 16, 1 << 16]),
        interrupted_start_percent: 0,
        brokers,
    }
}

fn draw_settings(brokers: usize, random: &mut Random) -> Settings {
    let mut settings = settings::of_brokers(random);
    set(&mut settings, "min.insync.replicas", random.pick(&[1, 2]).min(brokers));
    let has_few_partitions = random.percent(80);
    for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
        set(&mut settings, &format!("{topic}.replication.factor"), brokers.min(3));
        if topic != "offsets.topic" {
            set(&mut settings, &format!("{topic}.min.isr"), brokers.min(2));
        }
        if has_few_partitions {
            set(&mut settings, &format!("{topic}.num.partitions"), random.pick(&[1, 2]));
        }
    }
    // Five minutes, the default, would leave time for one round.
    if random.percent(70) {
        set(&mut settings, "log.retention.check.interval.ms", random.pick(&[2000, 20_000]));
    }
    if random.percent(20) {
        set(&mut settings, "offsets.retention.minutes", 1);
        set(&mut settings, "offsets.retention.check.interval.ms", 10_000);
    }
    // At the default size, it takes thousands of members or partitions to fill a coordinator's batch.
    if random.percent(20) {
        set(&mut settings, "message.max.bytes", 128 << 10);
    }
    if random.percent(40) {
        set(
            &mut settings,
            "replica.selector.class",
            "org.apache.kafka.common.replica.RackAwareReplicaSelector",
        );
    }
    // Logs are small, so only a throttle makes a move between directories overlap with anything.
    if random.percent(60) {
        set(
            &mut settings,
            "replica.alter.log.dirs.io.max.bytes.per.second",
            random.pick(&[8 << 10, 32 << 10]),
        );
    }
    settings
}

pub(super) fn draw_topics(cluster: &Cluster, random: &mut Random) -> Vec<Topic> {
    let count = random.pick(&[1, 2, 2, 3]);
    let draw = |index: u64| {
        let mut name = format!("topic{index}");
        if random.percent(10) {
            name = format!("{name:x<249}");
        }
        let replicas = random.pick(&[1, 2, 3, 3, 3, 3]);
        let is_wide = cluster.open_files_max > 1024 && random.percent(2);
        let partitions = if is_wide { random.between(100, 200) } else { random.pick(&[1, 1, 2, 4]) };
        let partitions = (0..partitions).map(|_| random.sample(&cluster.brokers, replicas)).collect();
        Topic { name, partitions, settings: draw_topic_settings(cluster, is_wide, random) }
    };
    (0..count).map(draw).collect()
}

fn draw_topic_settings(cluster: &Cluster, is_wide: bool, random: &mut Random) -> Settings {
    let mut settings = settings::of_topic(random);
    set(&mut settings, "min.insync.replicas", random.pick(&[1, 2, 2]));
    // Nothing happens to a log's records until it has closed segments, which at default sizes takes a gigabyte.
    if !is_wide && random.percent(85) {
        set(&mut settings, "segment.ms", random.pick(&[3000, 10_000, 30_000]));
    }
    if cluster.is_tiered && random.percent(75) {
        set(&mut settings, "remote.storage.enable", true);
        set(&mut settings, "local.retention.ms", random.pick(&[-2, 1000, 1000, 30_000]));
    } else if random.percent(50) {
        set(&mut settings, "cleanup.policy", random.pick(&["compact", "compact", "compact,delete"]));
        set(&mut settings, "min.cleanable.dirty.ratio", random.pick(&["0", "0", "0.5"]));
        set(&mut settings, "delete.retention.ms", random.pick(&[86_400_000, 60_000, 0]));
    }
    match random.between(0, 9) {
        0 | 1 => set(&mut settings, "retention.ms", 60_000),
        2 => set(&mut settings, "retention.bytes", 100_000),
        3 => set(&mut settings, "retention.ms", -1),
        _ => {}
    }
    if random.percent(4) {
        set(&mut settings, "unclean.leader.election.enable", true);
    }
    settings
}
