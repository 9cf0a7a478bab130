//! Sets up a cluster for the file damage tests, which always damage node 1. It writes enough data to create every
//! kind of file, and saves older versions of the files along the way.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use rdkafka::producer::{BaseProducer, Producer as _};
use system_tests::clients::operator::NewTopic;
use system_tests::cluster::target::{ClusterSpec, Plimsoll};
use system_tests::cluster::{Cluster, Layout, Node, RunFolder};
use system_tests::wait::{self, Probe, TIMEOUT};

use super::damage::Damage;
use super::files::{Files, file_name, walk};
use super::writer::{self, Deliveries, Partition, Records};

/// The topic with one partition per matrix cell (a combination of file kind and damage).
pub(crate) const CELLS: &str = "cells";
pub(crate) const COMPACTED: &str = "compacted";
/// A topic that is created after the first snapshots of the node's files are taken, so that the oldest file versions
/// do not mention it. Its log start offset is above 0.
pub(crate) const LATE: &str = "late";
/// The topics' `segment.ms`. The fixture rolls a segment by advancing record timestamps by this much, because the
/// minimum `segment.bytes` is too large to roll by size.
const SEGMENT_MS: i64 = 600_000;

pub(crate) struct Fixture {
    pub(crate) cluster: Cluster,
    /// The committed records that consumers must see. A transaction is left open after them to pin the last stable
    /// offset, so later writes never become visible.
    pub(crate) expected: Records,
    /// The timestamp of the latest batch.
    pub(crate) timestamp: i64,
    history: Vec<Files>,
    _directory: RunFolder,
}

impl Fixture {
    pub(crate) fn new(nodes: u8, partitions: usize) -> anyhow::Result<Self> {
        let directory = RunFolder::create()?;
        let layout = Layout { plain: true, ballast_bytes: 64 << 10, ..Layout::new(nodes, 1) }
            .property("transaction.state.log.num.partitions", 1)
            .property("offsets.topic.num.partitions", 1)
            .property("log.index.interval.bytes", 1024);
        let spec = ClusterSpec::new(Plimsoll::prepare(|line| eprintln!("{line}"))?);
        let mut fixture = Self {
            cluster: Cluster::start(directory.path(), &layout, &spec)?,
            expected: Records::new(),
            timestamp: UNIX_EPOCH.elapsed()?.as_millis().try_into()?,
            history: Vec::new(),
            _directory: directory,
        };
        fixture.populate(partitions)?;
        Ok(fixture)
    }

    fn populate(&mut self, partitions: usize) -> anyhow::Result<()> {
        self.create(CELLS, partitions, "delete")?;
        self.create(COMPACTED, 1, "compact")?;
        self.write_segments(0..1)?;
        self.force_metadata_snapshot()?;
        self.stop()?;
        self.history.push(Files::read(self.node()));
        self.cluster.revive()?;
        self.create(LATE, 1, "delete")?;
        let producer = self.write_segments(1..3)?;
        producer.begin_transaction()?;
        self.write(&producer)?;

        let late = self.expected.get_mut(&(LATE.into(), 0)).unwrap();
        late.drain(..2);
        self.cluster.operator().delete_records(LATE, 0, late[0].offset)?;
        let checkpoint = self.node().directories[0].path().join("cleaner-offset-checkpoint");
        Ok(wait::until(TIMEOUT, || {
            Ok(Probe::holds(fs::read_to_string(&checkpoint)?.contains(COMPACTED), || {
                "nothing is compacted".into()
            }))
        })?)
    }

    fn create(&mut self, name: &str, partitions: usize, policy: &str) -> anyhow::Result<()> {
        let replicas = self.cluster.nodes().iter().map(|node| node.id).collect();
        let topic = NewTopic::new(name, vec![replicas; partitions]).config("segment.ms", SEGMENT_MS);
        self.cluster.operator().create_topic(&topic.config("cleanup.policy", policy))?;
        self.expected.extend((0..).take(partitions).map(|index| ((name.to_owned(), index), Vec::new())));
        Ok(())
    }

    /// Writes segments of aborted and committed transactions. Snapshots the node's files when each segment is half
    /// written, so that tests can later replace a file with an outdated version.
    fn write_segments(&mut self, segments: Range<u8>) -> anyhow::Result<BaseProducer<Deliveries>> {
        let unrecovered = self.lead_from_node_1()?;
        anyhow::ensure!(unrecovered.is_empty(), "node 1 does not lead {unrecovered:?}");
        let producer = writer::producer(&self.cluster.bootstrap(), true)?;
        producer.init_transactions(TIMEOUT)?;
        for segment in segments {
            // Advance the record timestamps by `segment.ms`, so that the broker rolls a new segment. Skip this for
            // the first segment, which must be compacted: the log cleaner treats a segment with future timestamps as
            // too recent.
            if segment > 0 {
                self.timestamp += SEGMENT_MS;
            }
            self.abort_and_commit(&producer)?;
            self.history.push(Files::read(self.node()));
            self.abort_and_commit(&producer)?;
        }
        Ok(producer)
    }

    fn abort_and_commit(&mut self, producer: &BaseProducer<Deliveries>) -> anyhow::Result<()> {
        producer.begin_transaction()?;
        self.write(producer)?;
        producer.abort_transaction(TIMEOUT)?;
        producer.begin_transaction()?;
        for (partition, record) in self.write(producer)? {
            self.expected.entry(partition).or_default().push(record);
        }
        Ok(producer.commit_transaction(TIMEOUT)?)
    }

    fn write(
        &mut self,
        producer: &BaseProducer<Deliveries>,
    ) -> anyhow::Result<Vec<(Partition, writer::Record)>> {
        self.timestamp += 10;
        writer::write(producer, self.expected.keys(), self.timestamp)
    }

    /// Fills the metadata log with large config changes until a snapshot is written.
    fn force_metadata_snapshot(&self) -> anyhow::Result<()> {
        let snapshots = || {
            let paths = walk(self.node().metadata.path()).into_iter();
            paths
                .filter(|path| file_name(path).contains("snapshot"))
                .map(fs::read)
                .collect::<Result<Vec<_>, _>>()
        };
        let (before, operator) = (snapshots()?, self.cluster.operator());
        let set = |value: &str| {
            operator.configure_topic(COMPACTED, &[("leader.replication.throttled.replicas", value)])
        };
        wait::until(TIMEOUT, || {
            for change in 0..4 {
                set(&vec![format!("100000000{change}:1000000000"); 1_400].join(","))?;
            }
            Ok(Probe::holds(snapshots()? != before, || "there is no metadata snapshot".into()))
        })?;
        Ok(set("")?)
    }

    pub(crate) fn node(&self) -> &Node {
        &self.cluster.nodes()[0]
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.cluster.nodes().len() > 1
    }

    pub(crate) fn directory(&self, (topic, index): &Partition) -> PathBuf {
        self.node().directories[0].path().join(format!("{topic}-{index}"))
    }

    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        self.cluster.node(1)?.stop(TIMEOUT).map(drop)
    }

    /// Applies `damage` to a file of the stopped node. Returns false if the file's contents are unchanged as a
    /// result.
    pub(crate) fn damage(&self, path: &Path, damage: Damage) -> anyhow::Result<bool> {
        let intact = fs::read(path)?;
        let versions = self.history.iter().filter_map(|files| files.0.get(path));
        let older: Vec<_> =
            versions.map(Vec::as_slice).filter(|older| !older.is_empty() && *older != intact).collect();
        match damage.apply(&intact, &older) {
            Some(bytes) if bytes == intact => return Ok(false),
            Some(bytes) => fs::write(path, bytes)?,
            None => fs::remove_file(path)?,
        }
        Ok(true)
    }

    /// Returns the partitions whose leader is not node 1, or whose ISR is incomplete.
    pub(crate) fn not_led_by_node_1(&self) -> anyhow::Result<BTreeSet<Partition>> {
        let mut left: BTreeSet<_> = self.expected.keys().cloned().collect();
        for topic in [CELLS, COMPACTED, LATE] {
            for view in self.cluster.operator().partitions(topic)?.unwrap_or_default() {
                if view.is_whole() && view.leader == Some(1) {
                    left.remove(&(topic.to_owned(), view.partition));
                }
            }
        }
        Ok(left)
    }

    /// Makes node 1 the leader, so that clients read its replicas. Returns the partitions where that fails.
    pub(crate) fn lead_from_node_1(&self) -> anyhow::Result<BTreeSet<Partition>> {
        let led = wait::until(super::TIMEOUT, || {
            self.cluster.operator().elect_preferred_leaders()?;
            Ok(Probe::holds(self.not_led_by_node_1()?.is_empty(), String::new))
        });
        if led.is_ok() { Ok(BTreeSet::new()) } else { self.not_led_by_node_1() }
    }
}
