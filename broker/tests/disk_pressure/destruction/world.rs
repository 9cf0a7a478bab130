//! Draws a cluster, writes its topics, and takes space from one of its brokers.

use std::collections::BTreeMap;
use std::time::SystemTime;

use quotafs::QuotaDir;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use serde_json::Value;

use crate::cluster::{Cluster, until};
use crate::commands::shell::Shell;
use crate::disk_pressure::support::*;

pub(super) const BALLAST_BYTES: u64 = 4 * MIB;
pub(super) const HIDING_ACL: &str = "--principal User:other --operation all --topic";
/// The settings that a cluster leaves at their defaults in half of the draws.
const SHORTENED: [&str; 4] = [
    "log.segment.bytes",
    "log.segment.delete.delay.ms",
    "log.retention.check.interval.ms",
    "log.cleaner.backoff.ms",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Transactional,
    /// Compacted, with each key written several times.
    Compacted,
    /// Likewise, with a `min.compaction.lag.ms` that protects every record.
    Lagged,
    /// Tiered, with its older records only in remote storage.
    Tiered,
}

pub(super) struct Topic {
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) replicas: Vec<Vec<i32>>,
    /// The key and size of each acknowledged record, by partition and offset.
    pub(super) records: BTreeMap<(i32, i64), (String, u64)>,
    /// The offset of the topic's group in every partition, if it has a group.
    pub(super) committed: Option<i64>,
    pub(super) is_hidden: bool,
}

pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) shell: Shell,
    pub(super) topics: Vec<Topic>,
    /// The broker that is short of space.
    pub(super) short: i32,
    /// Whether the other broker with replicas is past its high watermark, while `short` is saturated.
    pub(super) is_neighbor_short: bool,
    /// A broker without replicas, and with little room for them.
    pub(super) spare: Option<i32>,
    events: Vec<&'static str>,
    store: QuotaDir,
}

impl World {
    pub(super) async fn draw(random: &mut SmallRng) -> Self {
        let store = QuotaDir::builder().quota(512 * MIB).build().unwrap();
        let mut events = Vec::new();
        let mut all = [settings(), authorizer()].concat();
        if random.random_bool(0.5) {
            events.push("default delays");
            all.retain(|(key, _)| !SHORTENED.contains(key));
        }
        let has_store = random.random_bool(0.4);
        let own = [
            ("log.dir.ballast.bytes", BALLAST_BYTES.to_string()),
            ("transaction.state.log.replication.factor", "1".to_owned()),
            ("transaction.state.log.min.isr", "1".to_owned()),
            ("transaction.state.log.num.partitions", "1".to_owned()),
        ];
        all.extend(own);
        if has_store {
            all.push(("remote.log.storage.system.enable", "true".to_owned()));
            all.push(("remote.log.storage.url", store.path().display().to_string()));
            all.push(("remote.log.manager.task.interval.ms", "200".to_owned()));
        }

        let brokers = random.random_range(1..=2);
        let cluster = Cluster::start_with(brokers, |_| all.clone()).await;
        let shell = Shell::new(cluster.address(1));
        let mut world = Self {
            cluster,
            shell,
            topics: Vec::new(),
            short: brokers,
            is_neighbor_short: false,
            spare: None,
            events,
            store,
        };
        for number in 0..random.random_range(1..=3) {
            let kinds = [Kind::Plain, Kind::Plain, Kind::Transactional, Kind::Compacted, Kind::Lagged];
            let kind = if has_store && number == 0 { Kind::Tiered } else { *kinds.choose(random).unwrap() };
            world.add_topic(random, format!("t{number}"), kind).await;
        }
        if has_store && random.random_bool(0.7) {
            world.events.push("full store");
            leave_free(&world.store, 0);
            world.write(random, 0).await;
        }
        world.take_space(random).await;
        if brokers == 2 && random.random_bool(0.5) {
            world.add_spare(random, all).await;
        }
        world
    }

    pub(super) fn describe(&self) -> String {
        let topics =
            self.topics.iter().map(|it| (&it.name, it.kind, &it.replicas, it.committed, it.is_hidden));
        format!("{:?} {:?}", self.events, Vec::from_iter(topics))
    }

    pub(super) fn disk(&self) -> &QuotaDir {
        disk(&self.cluster, self.short)
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.disk().path().join(".plimsoll_saturated").exists()
    }

    /// When the short directory released its ballast, if it has not begun to write a new one.
    pub(super) fn saturated_at(&self) -> Option<SystemTime> {
        let marker = self.disk().path().join(".plimsoll_saturated").metadata().ok()?;
        if marker.len() > 0 { None } else { marker.modified().ok() }
    }

    /// Whether the short directory has the only replica of a partition.
    pub(super) fn is_needed_for_writes(&self) -> bool {
        let single = self.topics.iter().filter(|topic| topic.replicas[0] == [self.short]);
        let mut names = single.map(|topic| topic.name.as_str()).chain(["probe"]);
        names.any(|name| self.disk().path().join(format!("{name}-0")).exists())
    }

    async fn add_topic(&mut self, random: &mut SmallRng, name: String, kind: Kind) {
        let placements: &[&[i32]] =
            if self.short == 1 { &[&[1]] } else { &[&[1, 2], &[2, 1], &[1, 2], &[2]] };
        let first = placements.choose(random).unwrap().to_vec();
        let mut replicas = vec![first.clone(); random.random_range(1..=2)];
        if first == [2] && replicas.len() == 2 {
            replicas[1] = vec![1];
        }
        let mut options = match kind {
            Kind::Plain | Kind::Transactional => "",
            Kind::Compacted => "-c cleanup.policy=compact",
            Kind::Lagged => "-c cleanup.policy=compact -c min.compaction.lag.ms=7d -c retention.ms=1h",
            Kind::Tiered => "-c remote.storage.enable=true -c local.retention.bytes=0 -c segment.bytes=1MiB",
        }
        .to_owned();
        for brokers in &replicas {
            options +=
                &format!(" --replicas {}", Vec::from_iter(brokers.iter().map(i32::to_string)).join(","));
        }
        self.shell.ok(&format!("plimsoll topic create {name} {options}")).await;
        self.topics.push(Topic {
            name,
            kind,
            replicas,
            records: BTreeMap::new(),
            committed: None,
            is_hidden: false,
        });
        let index = self.topics.len() - 1;
        self.write(random, index).await;

        let topic = &mut self.topics[index];
        if kind == Kind::Tiered {
            let (path, name) = (disk(&self.cluster, self.short).path(), &topic.name);
            until("a segment is only remote", async || {
                !segments(path, name)[0].ends_with("00000000000000000000.log")
            })
            .await;
        }
        if random.random_bool(0.6) {
            let shortest =
                (0..).take(topic.replicas.len()).map(|it| topic.records.range((it, 0)..(it + 1, 0)).count());
            let offset = random.random_range(0..=shortest.min().unwrap());
            self.shell
                .ok(&format!("plimsoll group reset g-{0} --topic {0} --to {offset} --yes", topic.name))
                .await;
            topic.committed = Some(offset as i64);
        }
    }

    /// Appends about 10 MiB to a topic. Many small records come before a few large ones.
    async fn write(&mut self, random: &mut SmallRng, index: usize) {
        let topic = &mut self.topics[index];
        let sizes =
            [vec![200; random.random_range(0..400)], vec![100_000; random.random_range(80..120)]].concat();
        let keys_max = if matches!(topic.kind, Kind::Compacted | Kind::Lagged) { 60 } else { usize::MAX };
        let keys = Vec::from_iter(
            (0..sizes.len()).map(|number| ((topic.records.len() + number) % keys_max).to_string()),
        );

        let mut settings = vec![("batch.size", "100000")];
        if topic.kind == Kind::Transactional {
            settings.push(("transactional.id", &topic.name));
        }
        let records = keys.iter().zip(&sizes).map(|(key, size)| (key.clone(), "v".repeat(*size)));
        let places = librdkafka::produce(self.cluster.address(1), &topic.name, &settings, records).await;
        topic.records.extend(places.into_iter().zip(keys.into_iter().zip(sizes.iter().map(|it| *it as u64))));
    }

    /// Leaves `free_bytes` until the directory has that `field`. Compaction and uploads may free space meanwhile.
    async fn shrink_until(&self, free_bytes: u64, field: &str, value: &str) {
        until(&format!("the directory is {value}"), async || {
            let is_reached =
                json(self.cluster.address(self.short), &[]).await["directories"][0][field] == value;
            if !is_reached {
                leave_free(self.disk(), free_bytes);
                if free_bytes == 0 {
                    drop(self.cluster.produce("probe", "refused", RECORD_BYTES).await);
                }
            }
            is_reached
        })
        .await;
    }

    /// Lets compactions and uploads end, and takes the space that they have freed. Otherwise the directory could be
    /// online before the first command, which would then rightly delete for the neighbor.
    async fn stay_saturated(&self) {
        until("the directory is saturated, with no work under way", async || {
            self.shrink_until(0, "state", "saturated").await;
            leave_free(self.disk(), BALLAST_BYTES);
            let survey = self.shell.json("plimsoll free --dry-run").await;
            let is_stuck = |work: &Value| self.events.contains(&"full store") && work["topic"] == "t0";
            survey["under_way"].as_array().unwrap().iter().all(is_stuck)
                && self.disk().status().unwrap().mount.free_bytes < BALLAST_BYTES + MIB
                && self.is_saturated()
        })
        .await;
    }

    /// Leaves a broker `free_bytes`, and waits until it has measured them.
    async fn shrink_other(&self, id: i32, free_bytes: u64, level: &str) {
        leave_free(disk(&self.cluster, id), free_bytes);
        until_directory(&self.cluster, id, 0, "watermark_level", level).await;
    }

    async fn add_spare(&mut self, random: &mut SmallRng, settings: Settings) {
        self.events.push("spare broker");
        self.cluster.add_member(3, &self.cluster.id(), settings).await;
        self.shrink_other(3, LOW, "low").await;
        leave_free(disk(&self.cluster, 3), random.random_range(LOW..44 * MIB));
        self.spare = Some(3);
    }

    async fn take_space(&mut self, random: &mut SmallRng) {
        let first = self.topics[0].name.clone();
        if self.topics[0].replicas[0] == [2] && random.random_bool(0.7) {
            self.events.push("throttled move");
            self.shell.ok("plimsoll config set broker/2 leader.replication.throttled.rate=1000").await;
            self.shell
                .ok(&format!("plimsoll config set topic/{first} 'leader.replication.throttled.replicas=*'"))
                .await;
            self.shell.ok(&format!("plimsoll partition move {first}-0 --replicas 1")).await;
        }

        if random.random_bool(0.3) {
            self.events.push("past the high watermark");
            // The larger need may exceed all records.
            let (free_bytes, level) = *[(HIGH, "high"), (6 * MIB, "critical")].choose(random).unwrap();
            self.shrink_until(free_bytes, "watermark_level", level).await;
        } else {
            self.cluster.create_topic_on("probe", &[self.short]).await;
            self.cluster.produce_until_accepted("probe", "first", 1).await;
            self.shrink_until(0, "state", "saturated").await;
            let is_replicated =
                |topic: &Topic| topic.replicas[0].len() == 2 && topic.kind != Kind::Transactional;
            if let Some(index) =
                self.topics.iter().position(is_replicated).filter(|_| random.random_bool(0.6))
            {
                self.events.push("stale replicas");
                self.write(random, index).await;
            }
            if self.short == 2 && random.random_bool(0.4) {
                self.events.push("old high watermarks");
                restart_without_high_watermarks(&mut self.cluster, 2).await;
            }
            // A move under way would take the neighbor's last space.
            if self.short == 2 && !self.events.contains(&"throttled move") && random.random_bool(0.4) {
                self.events.push("short neighbor");
                self.stay_saturated().await;
                self.shrink_other(1, 10 * MIB, "critical").await;
                self.is_neighbor_short = true;
            }
        }

        for topic in self.topics.iter_mut().skip(1).filter(|_| random.random_bool(0.3)) {
            topic.is_hidden = true;
        }
    }
}
