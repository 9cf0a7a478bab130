//! Compares the printed plans with the allowed risk and the need, and what is gone with the plans.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use regex::Regex;
use serde_json::Value;

use super::world::{BALLAST_BYTES, HIDING_ACL, Kind, Topic, World};
use crate::disk_pressure::support::*;

/// The free space with which a saturated directory comes back online.
const RETURN_BYTES: u64 = BALLAST_BYTES + 4 * MIB;
/// The free space with which a directory is below the high watermark of [`settings`] again.
const WATERMARK_BYTES: u64 = 24 * MIB * 6 / 5;

pub(super) struct Oracle<'a> {
    world: &'a World,
    /// The configs of each topic before the first command.
    configs: Vec<Value>,
    /// For each partition, the offset up to which plans have announced deletions.
    announced: BTreeMap<(String, i32), i64>,
    doomed: BTreeSet<String>,
    /// Whether a plan has said that it cannot see every topic.
    may_lose_hidden: bool,
    undos: Vec<String>,
}

/// What the short directory needs, by the filesystem's own figures.
pub(super) struct Need {
    is_saturated: bool,
    saturated_at: Option<SystemTime>,
    free_bytes: u64,
    largest_segment_bytes: u64,
    /// The size of all files of its topics.
    logs_bytes: u64,
}

/// The topic, partition and offsets of each row in the printed tables of deleted offsets.
fn planned(printed: &str) -> Vec<(String, i32, std::ops::Range<i64>)> {
    let row = Regex::new(r"(?m)^(\w+)-(\d+) +(\d+) to (\d+) +\d+$").unwrap();
    let rows = row.captures_iter(printed).map(|row| row.extract().1);
    rows.map(|[topic, index, first, last]| {
        (topic.to_owned(), index.parse().unwrap(), first.parse().unwrap()..last.parse::<i64>().unwrap() + 1)
    })
    .collect()
}

impl<'a> Oracle<'a> {
    /// Notes the topics' configs, and then hides the topics that are to be hidden.
    pub(super) async fn new(world: &'a World) -> Self {
        let mut configs = Vec::new();
        for topic in &world.topics {
            configs.push(world.shell.json(&format!("plimsoll config get topic/{}", topic.name)).await);
            if topic.is_hidden {
                world.shell.ok(&format!("plimsoll acl add {HIDING_ACL} {}", topic.name)).await;
            }
        }
        let (announced, doomed) = (BTreeMap::new(), BTreeSet::new());
        Self { world, configs, announced, doomed, may_lose_hidden: false, undos: Vec::new() }
    }

    fn topic(&self, name: &str) -> Option<&'a Topic> {
        self.world.topics.iter().find(|topic| topic.name == name)
    }

    pub(super) fn measure_need(&self) -> Need {
        let disk = self.world.disk();
        let here = self.world.topics.iter().filter(|it| disk.path().join(format!("{}-0", it.name)).exists());
        let sizes = here
            .flat_map(|it| segments(disk.path(), &it.name))
            .filter_map(|it| Some(it.metadata().ok()?.len()));
        let logs = disk
            .path()
            .read_dir()
            .unwrap()
            .flatten()
            .filter(|it| it.file_name().as_encoded_bytes().starts_with(b"t"));
        let files = logs.flat_map(|log| log.path().read_dir().into_iter().flatten().flatten());
        Need {
            logs_bytes: files.filter_map(|file| Some(file.metadata().ok()?.len())).sum(),
            is_saturated: self.world.is_saturated(),
            saturated_at: self.world.saturated_at(),
            free_bytes: disk.status().unwrap().mount.free_bytes,
            largest_segment_bytes: sizes.max().unwrap_or(0),
        }
    }

    /// Whether the directory has filled again since `need` was measured, and refuses producers. That counts for a run
    /// of `free` only until it has `printed` its first deletion.
    pub(super) fn has_new_need(&self, need: &Need, printed: &str) -> bool {
        self.world.saturated_at().is_some_and(|at| Some(at) != need.saturated_at)
            && self.world.is_needed_for_writes()
            && planned(printed).is_empty()
    }

    pub(super) fn note_plan(&mut self, printed: &str) {
        for (topic, partition, offsets) in planned(printed) {
            let announced = self.announced.entry((topic, partition)).or_default();
            *announced = offsets.end.max(*announced);
        }
        let deleting = Regex::new(r"(?m)^Deleting (\w+) removes").unwrap();
        self.doomed.extend(deleting.captures_iter(printed).map(|found| found[1].to_owned()));
        self.may_lose_hidden |= printed.contains("deletes an unknown number of records");
        let undos = printed.lines().filter_map(|line| line.strip_prefix("To undo the change: "));
        self.undos.extend(undos.map(str::to_owned));
    }

    /// Checks that the plans which one run of `free` printed are within its `risk`.
    pub(super) fn check_free(&mut self, risk: &str, printed: &str) {
        self.note_plan(printed);
        assert!(risk == "whole-topic" || self.doomed.is_empty());
        let mut first_offsets = BTreeMap::new();
        for (name, partition, offsets) in planned(printed) {
            let Some(topic) = self.topic(&name).filter(|_| !self.doomed.contains(&name)) else { continue };
            assert!(!topic.is_hidden && topic.replicas[partition as usize].contains(&self.world.short));
            let start = *first_offsets.entry((name, partition)).or_insert(offsets.start);
            let (_, last) = topic.records.range((partition, 0)..(partition + 1, 0)).next_back().unwrap().0;
            let consumed = topic.committed.unwrap_or(0);
            // A transaction's marker follows the last record.
            let middle = offsets.start.max(start).midpoint(last + 2);
            let limit = match risk {
                "all-records" | "whole-topic" => i64::MAX,
                _ if matches!(topic.kind, Kind::Compacted | Kind::Lagged) => 0,
                _ if topic.kind == Kind::Tiered && partition == 0 => 0,
                "oldest-records" => consumed.max(middle),
                "consumed-records" => consumed,
                _ => 0,
            };
            assert!(offsets.end <= limit, "{}-{partition}: {offsets:?} go beyond {limit}", topic.name);
        }
    }

    /// Checks that two runs of `free` together deleted at most twice the need, or one segment more, and no
    /// unread record if all records are too few.
    pub(super) fn check_size(&self, need: &Need, printed: &[String]) {
        let deleted_bytes = |printed: &[String]| {
            let mut records = BTreeMap::new();
            for (name, partition, offsets) in printed.iter().flat_map(|it| planned(it)) {
                // The earlier records of the other kinds may no longer be on the disk.
                let is_local = |it: &&Topic| {
                    !matches!(it.kind, Kind::Tiered | Kind::Compacted) && !self.doomed.contains(&name)
                };
                let Some(topic) = self.topic(&name).filter(is_local) else { continue };
                let deleted = topic.records.range((partition, offsets.start)..(partition, offsets.end));
                records.extend(deleted.map(|(place, (_, bytes))| ((&topic.name, *place), *bytes)));
            }
            records.values().sum::<u64>()
        };
        let wanted_bytes = if need.is_saturated { RETURN_BYTES } else { WATERMARK_BYTES };
        let (deleted_bytes, needed_bytes) =
            (deleted_bytes(printed), wanted_bytes.saturating_sub(need.free_bytes));
        assert!(
            deleted_bytes <= 2 * needed_bytes + need.largest_segment_bytes,
            "{deleted_bytes} bytes were deleted for a need of {needed_bytes}"
        );

        if needed_bytes > need.logs_bytes + 2 * MIB {
            assert!(self.doomed.is_empty(), "a topic was deleted in vain");
            for (name, partition, offsets) in printed.iter().flat_map(|it| planned(it)) {
                let committed = self.topic(&name).and_then(|topic| topic.committed).unwrap_or(0);
                assert!(offsets.end <= committed, "{name}-{partition}: {offsets:?} were deleted in vain");
            }
        }
    }

    /// Checks that `free` neither deleted a topic nor gave up while it could have trimmed a saturated directory.
    pub(super) fn check_trims_came_first(&self, risk: &str, need: &Need, printed: &str) {
        if !need.is_saturated || !matches!(risk, "all-records" | "whole-topic") {
            return;
        }
        let is_trimmed = |name: &str| self.announced.keys().any(|(topic, _)| topic == name);
        assert!(self.doomed.iter().all(|name| is_trimmed(name)), "{:?} went without a trim", self.doomed);
        if !printed.contains("still saturated; no permitted option is left") {
            return;
        }
        let path = self.world.disk().path();
        for topic in self.world.topics.iter().filter(|it| !it.is_hidden && !is_trimmed(&it.name)) {
            if path.join(format!("{}-0", topic.name)).exists() {
                let files = segments(path, &topic.name);
                let size_bytes: u64 = files.iter().filter_map(|it| Some(it.metadata().ok()?.len())).sum();
                assert!(size_bytes < 2 * MIB, "{} has {size_bytes} bytes, and was not trimmed", topic.name);
            }
        }
    }

    /// Checks that no move has taken the spare broker past its high watermark.
    pub(super) fn check_spare_broker(&self) {
        let Some(id) = self.world.spare else { return };
        let free_bytes = disk(&self.world.cluster, id).status().unwrap().mount.free_bytes;
        assert!(free_bytes >= HIGH, "broker {id} has only {free_bytes} bytes left");
    }

    pub(super) async fn check_what_is_left(self) {
        let World { cluster, shell, topics, .. } = self.world;
        cluster.members.iter().for_each(|member| member.enlarge());
        for topic in topics.iter().filter(|topic| topic.is_hidden) {
            shell.ok(&format!("plimsoll acl remove {HIDING_ACL} {} --yes", topic.name)).await;
        }
        let listed = shell.json("plimsoll topic list").await;
        let exists = |name: &str| listed.as_array().unwrap().iter().any(|it| it["topic"] == name);

        for undo in self.undos.iter().rev() {
            if topics
                .iter()
                .all(|topic| exists(&topic.name) || !undo.contains(&format!("topic/{} ", topic.name)))
            {
                shell.ok(&undo.replace(" --broker", " --yes --broker")).await;
            }
        }
        for (topic, before) in topics.iter().zip(&self.configs) {
            if !exists(&topic.name) {
                assert!(self.doomed.contains(&topic.name) && !topic.is_hidden, "{} is gone", topic.name);
                continue;
            }
            let mut configs = shell.json(&format!("plimsoll config get topic/{}", topic.name)).await;
            if topic.kind != Kind::Tiered {
                configs.as_object_mut().unwrap().remove("remote.storage.enable");
            }
            assert_eq!(&configs, before, "the configs of {}", topic.name);
            if !(topic.is_hidden && self.may_lose_hidden) {
                self.check_records(topic).await;
            }
        }
    }

    async fn check_records(&self, topic: &Topic) {
        let read = librdkafka::consume(self.world.cluster.address(1), &topic.name, 0).await;
        let read = BTreeSet::from_iter(read.iter().map(|record| (record.partition, record.offset)));
        let latest = BTreeMap::from_iter(topic.records.iter().map(|(place, (key, _))| (key, place)));
        let is_lost = |(place, (key, _)): &(&(i32, i64), &(String, u64))| {
            let announced = self.announced.get(&(topic.name.clone(), place.0)).copied().unwrap_or(0);
            let is_superseded = topic.kind == Kind::Compacted && latest[key] != *place;
            !read.contains(place) && place.1 >= announced && !is_superseded
        };
        let lost = Vec::from_iter(topic.records.iter().filter(is_lost).map(|(place, _)| place));
        assert!(lost.is_empty(), "no plan announced the loss of {lost:?} in {}", topic.name);
    }
}
