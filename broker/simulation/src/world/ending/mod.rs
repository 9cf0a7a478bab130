//! After the last event: everything must recover, have all records, and keep them over a restart.

mod files;
mod log_starts;
mod recovery;
mod sabotage;

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::join_all;

use super::faults::change_disk;
use super::{OBSERVER, World, within};
use crate::check::offsets::Key;
use crate::check::records::{Partition, Read};
use crate::check::{Kind, report};
use crate::clients::consumer::{self, EARLIEST, LATEST, Options, Position};
use crate::clients::session::Session;
use crate::clients::{self, committer};
use crate::os::disk::Disk;
use crate::os::{self, clock};
use crate::plan::{Guarantee, Place, Role};

/// The time that one read or commit may take with retries, once the cluster is whole.
const STEP_MS_MAX: u64 = 90_000;
/// An idle node's threads run about a hundred times a second.
const IDLE_TURNS_PER_SECOND_MAX: u64 = 900;

/// Repeats `attempt` until it succeeds.
async fn retried<T>(session: &mut Session, mut attempt: impl AsyncFnMut(&mut Session) -> Option<T>) -> T {
    loop {
        if let Some(result) = attempt(session).await {
            return result;
        }
        session.back_off().await;
    }
}

async fn step<T>(
    session: &mut Session,
    name: impl std::fmt::Debug,
    attempt: impl AsyncFnMut(&mut Session) -> Option<T>,
) -> Result<T, String> {
    within(STEP_MS_MAX, retried(session, attempt)).await.ok_or_else(|| format!("{name:.60?} cannot be read"))
}

impl World {
    pub(super) async fn end(&'static self) {
        tracing::info!("the faults have ended");
        self.sabotage_cluster().await;
        self.is_ending.set(true);
        if let Err(error) = self.check_end().await {
            report(Kind::NotRecovered, error);
        }
    }

    async fn check_end(&'static self) -> Result<(), String> {
        let session = &mut Session::new(self, OBSERVER, None);
        self.recover().await?;
        self.run_settled().await;
        clients::stop(self);
        self.wait_for_transactions(session).await?;
        self.check_idle().await;
        self.read_all_records(session).await?;
        self.check_log_starts(session).await?;
        let before = self.read_all_offsets(session).await?;
        self.sabotage_offsets(session).await;

        tracing::info!("restarting every node");
        self.restart_all(|| self.evict_pages()).await;
        self.recover().await.map_err(|error| format!("after a clean restart, {error}"))?;
        let ranges = self.read_all_records(session).await?;
        self.compare_offsets(session, before).await?;
        self.restart_all(|| self.check_files(&ranges)).await;
        Ok(())
    }

    async fn restart_all(&'static self, while_stopped: impl FnOnce()) {
        let cluster = &self.plan.cluster;
        let _disturbance = self.disturb(&cluster.nodes());
        let _brokers = join_all(cluster.brokers.iter().map(|node| self.stop(*node))).await;
        let _others = join_all(cluster.nodes().into_iter().map(|node| self.stop(node))).await;
        while_stopped();
    }

    /// Empties the page caches, which must not have the only copy of anything that a node counts on.
    fn evict_pages(&self) {
        for disk in self.plan.cluster.nodes().into_iter().flat_map(|node| self.disks(node).into_values()) {
            change_disk(disk, Disk::evict);
        }
    }

    /// Waits until the coordinators have ended the transactions that the clients have left open.
    async fn wait_for_transactions(&self, session: &mut Session) -> Result<(), String> {
        let timeouts = self.plan.clients.iter().map(|client| match client.role {
            Role::Producer { guarantee: Guarantee::Transactional { timeout_ms, .. }, .. } => {
                timeout_ms as u64
            }
            _ => 0,
        });
        let deadline_ms = clock::now_ms() + timeouts.max().unwrap_or(0) + 30_000;
        clock::sleep(5000).await;
        for partition in self.partitions() {
            loop {
                let end = step(session, partition, async |it| {
                    consumer::list_offset(it, partition, LATEST, false).await
                })
                .await?;
                let stable = step(session, partition, async |it| {
                    consumer::list_offset(it, partition, LATEST, true).await
                })
                .await?;
                if stable >= end {
                    break;
                }
                if clock::now_ms() > deadline_ms {
                    if !self.health.borrow().may_hang
                        && !self.records.borrow().rules[partition.0].may_miss_deletions
                    {
                        report(
                            Kind::TransactionHangs,
                            format!("{partition:?} is stable up to {stable}, and ends at {end}"),
                        );
                    }
                    break;
                }
                clock::sleep(3000).await;
            }
        }
        Ok(())
    }

    async fn check_idle(&self) {
        const SECONDS: u64 = 5;
        let turns = || {
            let processes =
                self.plan.cluster.nodes().into_iter().filter_map(|node| Some((node, self.process(node)?)));
            BTreeMap::from_iter(
                processes.map(|(node, process)| (node, os::with(|kernel| kernel.processes[process].turns))),
            )
        };
        // Background work such as an upload may fall into one period, but not into all.
        let mut rates = BTreeMap::new();
        for _ in 0..6 {
            let before = turns();
            clock::sleep(SECONDS * 1000).await;
            rates = turns()
                .into_iter()
                .map(|(node, turns)| {
                    (node, turns.saturating_sub(*before.get(&node).unwrap_or(&turns)) / SECONDS)
                })
                .collect();
            if rates.values().all(|rate| *rate <= IDLE_TURNS_PER_SECOND_MAX) {
                return;
            }
        }
        report(
            Kind::Spin,
            format!("without clients, the nodes' threads run this often in a second: {rates:?}"),
        );
    }

    /// Reads every partition at both isolation levels, and returns the offsets that each has.
    async fn read_all_records(
        &self,
        session: &mut Session,
    ) -> Result<BTreeMap<Partition, Range<i64>>, String> {
        let mut ranges = BTreeMap::new();
        for partition in self.partitions() {
            let asked_ms = clock::now_ms();
            let start = step(session, partition, async |it| {
                consumer::list_offset(it, partition, EARLIEST, false).await
            })
            .await?;
            let end = step(session, partition, async |it| {
                consumer::list_offset(it, partition, LATEST, false).await
            })
            .await?;
            self.records.borrow().on_final_range(partition, "the leader", start..end);
            ranges.insert(partition, start..end);
            for reads_committed in [true, false] {
                let options = Options { reads_committed, rack: None, fetch_bytes_max: 1 << 20 };
                let (mut position, mut entries) = (Position::default(), Vec::new());
                let read = step(session, partition, async |it| {
                    loop {
                        let fetched = consumer::fetch(it, partition, &mut position, options).await?;
                        entries.extend(fetched.entries);
                        if fetched.is_at_end {
                            return Some(());
                        }
                    }
                });
                read.await?;
                let records = self.records.borrow();
                if self.sabotages(Kind::DeletedReturned) {
                    entries.retain(|entry| {
                        entry.record.is_some_and(|record| records.sent[record].value_bytes.is_some())
                    });
                }
                // A reader that takes longer than `delete.retention.ms` may miss a tombstone.
                let retention_ms: u64 =
                    self.plan.topics[partition.0].setting("delete.retention.ms").parse().unwrap_or(0);
                if !reads_committed && clock::now_ms() - asked_ms < retention_ms {
                    records.on_whole_log(&Read {
                        partition,
                        source: "the leader",
                        asked_ms,
                        range: start..end,
                        entries: &entries,
                    });
                }
            }
        }
        Ok(ranges)
    }

    async fn read_all_offsets(&self, session: &mut Session) -> Result<BTreeMap<Key, Option<i64>>, String> {
        let mut offsets = BTreeMap::new();
        let keys = self.offsets.borrow().keys();
        for key in keys {
            let offset = step(session, &key, async |it| committer::fetch(it, &key).await).await?;
            offsets.insert(key, offset);
        }
        Ok(offsets)
    }

    async fn compare_offsets(
        &self,
        session: &mut Session,
        before: BTreeMap<Key, Option<i64>>,
    ) -> Result<(), String> {
        let cluster = &self.plan.cluster;
        let retention_ms = cluster.number("offsets.retention.minutes") as u64 * 60_000;
        let expiry_ms = retention_ms + 2 * cluster.number("offsets.retention.check.interval.ms") as u64;
        let must_expire = (expiry_ms < 120_000 && self.records.borrow().skew_ms_max == 0)
            || self.sabotages(Kind::OffsetNotExpired);
        if must_expire {
            clock::sleep(expiry_ms.min(120_000)).await;
        }
        for (key, offset) in self.read_all_offsets(session).await? {
            let describe = || format!("{:.20} has {offset:?} for topic{}-{}", key.0, key.1, key.2);
            if offset != before[&key] && !(offset.is_none() && self.offsets.borrow().may_have_expired(&key)) {
                report(
                    Kind::ChangedByRestart,
                    format!("{}, and before the restart had {:?}", describe(), before[&key]),
                );
            }
            // An open transaction keeps its group's offsets.
            if must_expire && offset.is_some() && !key.0.starts_with("producer") {
                report(Kind::OffsetNotExpired, describe());
            }
        }
        Ok(())
    }

    /// Reads the start of some partitions and commits an offset, with retries for up to `duration_ms`. It
    /// leaves out a place that is `damaged`.
    pub(super) async fn probe(&'static self, duration_ms: u64, damaged: Option<Place>) -> Result<(), String> {
        let session = &mut Session::new(self, OBSERVER, None);
        let deadline_ms = clock::now_ms() + duration_ms;
        self.sabotage_probe(duration_ms);
        let left_ms = || deadline_ms.saturating_sub(clock::now_ms());
        let is_intact = |(topic, index): &Partition| damaged != Some(Place::Partition(*topic, *index));
        for partition in self.partitions().into_iter().filter(is_intact).take(10) {
            let options = Options { reads_committed: true, rack: None, fetch_bytes_max: 1 };
            let fetched = retried(session, async |it| {
                consumer::fetch(it, partition, &mut Position::default(), options).await
            });
            within(left_ms(), fetched).await.ok_or_else(|| format!("{partition:?} cannot be read"))?;
        }
        // Full disks may have no room for a new topic.
        let has_offsets = self.view.borrow().topics.contains_key(super::health::OFFSETS);
        if !has_offsets || matches!(damaged, Some(Place::CoordinatorOf(_))) {
            return Ok(());
        }
        let key = (format!("probe{}", session.random.next()), 0, 0);
        within(left_ms(), retried(session, async |it| committer::commit(it, &key).await))
            .await
            .ok_or_else(|| "no offset can be committed".to_owned())
    }
}
