//! Reads a topic back at the end of a scenario, and checks it against what the producers wrote.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

use crate::check::{self, Finding, NodeSettings, Removals, Rules};
use crate::clients::operator::{Change, PartitionOffsets};
use crate::clients::workload::{
    FINAL_READER, Fate, History, HistoryFull, Keys, RECORDS_MAX, Read, Written, read_records,
};
use crate::cluster::Cluster;
use crate::engine::TestContext;
use crate::engine::problems::listed;
use crate::wait::{self, Probe};

/// The minimum timeout for reading a topic back at the end of a scenario.
const READ_TIMEOUT_MIN: Duration = Duration::from_secs(60);
/// The slowest expected read rate, in records per second. Used to scale the read timeout with the topic's size.
const READ_RATE_MIN: u64 = 10_000;
/// How long to wait for an abandoned transaction to be aborted: its 60 s timeout, plus time for the coordinator to
/// notice.
const ABORT_TIMEOUT: Duration = Duration::from_secs(90);

impl TestContext {
    /// Reads the topic to its end and checks its history, including the records in `read` from other readers.
    ///
    /// The final read must return every acknowledged record, unless its absence is explained by retention,
    /// compaction, a deletion through [`Cluster::operator`], or a [declared loss](Self::may_lose). The last stable
    /// offset of each partition must reach its high watermark.
    ///
    /// # Errors
    /// When the topic cannot be read or something is wrong in the history.
    pub fn verify(&self, cluster: &Cluster, written: Written, read: Vec<Read>) -> anyhow::Result<History> {
        self.read_back(cluster, written, read).map(|(history, _)| history)
    }

    /// Like [`Self::verify`], but also returns the rules that the history was checked against.
    pub(super) fn read_back(
        &self,
        cluster: &Cluster,
        written: Written,
        read: Vec<Read>,
    ) -> anyhow::Result<(History, Rules)> {
        self.recorder.load(&written);
        let Written { load, sent, transactions } = written;
        self.step(&format!("read {} back", load.topic), || {
            ensure!(sent.len() < RECORDS_MAX, HistoryFull(load.topic.clone()));
            let removals = self.removals(cluster, &load.topic);
            let mut history = History {
                topic: load.topic.clone(),
                idempotent: load.is_idempotent(),
                sent,
                transactions,
                read,
                starts: BTreeMap::new(),
                read_to_end: true,
                compacted: load.compacted || removals.is_compacted,
            };
            let (read, starts) = self.final_read(cluster, &history)?;
            history.read.extend(read);
            history.starts = starts;

            let tombstones = Change::DeclareTombstones(load.topic.clone());
            let journal = cluster.operator().journal().entries();
            let rules = Rules {
                removals,
                keys: Keys::of(&load, journal.iter().any(|entry| entry.change == tombstones)),
                record_bytes: load.record_bytes as u64,
                final_reader: Some(FINAL_READER),
                now: self.clock().now(),
                ..Rules::default()
            };
            let mut findings = check::findings(&history, &rules);
            self.confirm_returned_keys(cluster, &history, &mut findings)?;
            if findings.is_empty() {
                findings = check::moved_starts(&history, &rules);
            }
            self.report(&load.topic, &findings)?;
            Ok((history, rules))
        })
    }

    /// Works out which records of `topic` may legitimately be missing, given the retention settings, deletions and
    /// declared losses in the scenario.
    pub(crate) fn removals(&self, cluster: &Cluster, topic: &str) -> Removals {
        let nodes =
            cluster.nodes().iter().map(|node| Box::new(|key: &str| node.setting(key)) as NodeSettings<'_>);
        Removals::of(topic, &cluster.operator().journal().entries(), &nodes.collect::<Vec<_>>(), self.clock())
    }

    /// Returns an error that summarizes the correctness violations in `findings`, or `Ok` if there are none.
    pub(super) fn report(&self, topic: &str, findings: &[Finding]) -> anyhow::Result<()> {
        ensure!(findings.is_empty(), check::summary(topic, findings, |at| self.recorder.step_at(at)));
        Ok(())
    }

    /// Removes false reports that a deleted key has reappeared, by reading the topic again and keeping only the
    /// reports whose record is still present. False reports arise when a read takes longer than
    /// `delete.retention.ms`, so that it sees a value but misses its tombstone.
    fn confirm_returned_keys(
        &self,
        cluster: &Cluster,
        history: &History,
        findings: &mut Vec<Finding>,
    ) -> anyhow::Result<()> {
        if !findings.iter().any(|finding| matches!(finding, Finding::KeyReturned { .. })) {
            return Ok(());
        }
        let (read, _) = self.final_read(cluster, history)?;
        let mut places: Vec<_> = read.iter().map(|read| (read.partition, read.offset)).collect();
        places.sort_unstable();
        findings.retain(|finding| match finding {
            Finding::KeyReturned { partition, offset, .. } => {
                places.binary_search(&(*partition, *offset)).is_ok()
            }
            _ => true,
        });
        Ok(())
    }

    /// Consumes the whole topic. Returns the records, and each partition's log start offset after the read.
    fn final_read(
        &self,
        cluster: &Cluster,
        history: &History,
    ) -> anyhow::Result<(Vec<Read>, BTreeMap<i32, i64>)> {
        let topic = &history.topic;
        let operator = cluster.operator();
        let offsets = self.settled_offsets(cluster, history)?;
        let ranges = offsets.iter().map(|(partition, it)| (*partition, it.start..it.last_stable)).collect();
        // Ask the leader whether any readable records remain, because the consumer's position does not advance
        // over deleted, compacted or aborted records at the end of a partition.
        let is_exhausted = |partition, position| {
            let leader =
                operator.partition_offsets(topic).ok().and_then(|all| Some(all.get(&partition)?.leader));
            let reader = leader.and_then(|leader| operator.replica_reader(leader).ok());
            reader.is_some_and(|mut reader| {
                matches!(reader.has_records_from(topic, partition, position), Ok(false))
            })
        };

        let allowance = Duration::from_secs(history.sent.len() as u64 / READ_RATE_MIN);
        let timeout = self.timeout.max(READ_TIMEOUT_MIN) + allowance;
        let contents =
            read_records(&cluster.bootstrap(), topic, &ranges, self.clock(), timeout, is_exhausted)?;
        let stuck = contents.unfinished.iter().map(|partition| {
            let last = contents.read.iter().rfind(|read| read.partition == *partition);
            let range = ranges.get(partition).cloned().unwrap_or_default();
            let next = last.map_or(range.start, |read| read.offset + 1);
            format!("{topic}-{partition} could not be read from offset {next} to its end at {}", range.end)
        });
        if let Some(stuck) = listed(stuck) {
            bail!(stuck);
        }

        let offsets = wait::until(timeout, || operator.partition_offsets(topic).map(Probe::Ready));
        let offsets = offsets.context("asking where the partitions start")?;
        Ok((contents.read, offsets.iter().map(|(partition, offsets)| (*partition, offsets.start)).collect()))
    }

    /// Waits until every acknowledged record that the leaders have is visible to consumers.
    fn settled_offsets(
        &self,
        cluster: &Cluster,
        history: &History,
    ) -> anyhow::Result<BTreeMap<i32, PartitionOffsets>> {
        let topic = &history.topic;
        let mut acknowledged: BTreeMap<i32, i64> = BTreeMap::new();
        for sent in &history.sent {
            let end = acknowledged.entry(sent.partition).or_default();
            *end = sent.offset().map_or(0, |offset| offset + 1).max(*end);
        }
        let has_abandoned = history.transactions.values().any(|fate| *fate == Fate::Unknown);
        let timeout = if has_abandoned { self.timeout.max(ABORT_TIMEOUT) } else { self.timeout };

        let operator = cluster.operator();
        Ok(wait::until(timeout, || {
            let all = operator.partition_offsets(topic)?;
            let problems = all.iter().filter_map(|(partition, offsets)| {
                let problem = unsettled(offsets, acknowledged.get(partition).copied().unwrap_or(0))?;
                Some(format!("{topic}-{partition}: {problem}"))
            });
            Ok(listed(problems).map_or(Probe::Ready(all), Probe::NotYet))
        })?)
    }
}

/// Returns the reason why a partition cannot be read to its end yet, or `None` if it can. If the log ends before the
/// `acknowledged` offset, the high watermark only has to reach the log end, because waiting will not bring the lost
/// records back.
pub(super) fn unsettled(offsets: &PartitionOffsets, acknowledged: i64) -> Option<String> {
    let PartitionOffsets { last_stable, high_watermark, end, .. } = *offsets;
    if high_watermark < acknowledged.min(end) {
        return Some(format!("the high watermark stays at {high_watermark}, below the acknowledged records"));
    }
    (last_stable < high_watermark).then(|| {
        format!("the last stable offset stays at {last_stable}, below the high watermark {high_watermark}")
    })
}
