//! Waits for moves in flight, and cancels those whose target runs out of room.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, SystemTime};

use anyhow::bail;
use metadata::Movement;
use tokio::time::{Instant, sleep};
use wire::ids::{BrokerId, TopicPartition};

use super::batch::{Move, Rooms};
use super::run::Session;
use super::survey::Measured;
use super::throttle::without_deleted;
use crate::client::{Reassignment, Replica};
use crate::terminal::{Failures, Progress, bytes, count, duration, is_unauthorized, list};

/// The minimum delay between polls. If polls are slow, as in a large cluster, the delay grows to four times the
/// duration of the last poll.
const INTERVAL: Duration = Duration::from_millis(250);

/// The most attempts to move a replica into its target log directory.
const ATTEMPTS_MAX: usize = 3;

/// The moves that have not ended.
#[derive(Debug, Default)]
pub(super) struct Remaining {
    pub(super) moves: usize,
    pub(super) bytes: u64,
    /// The target brokers of these moves that are currently down.
    down: BTreeSet<BrokerId>,
}

/// The replicas of each partition on each broker, with the paths of their log directories.
type Copies<'a> = HashMap<(BrokerId, &'a TopicPartition), Vec<(&'a str, &'a Replica)>>;

fn copies(measured: &BTreeMap<BrokerId, Vec<Measured>>) -> Copies<'_> {
    let mut copies = Copies::new();
    for (broker, directories) in measured {
        for Measured { directory, .. } in directories {
            for replica in &directory.replicas {
                copies.entry((*broker, &replica.partition)).or_default().push((&directory.path, replica));
            }
        }
    }
    copies
}

/// The unfinished moves of a batch. Each is paired with the number of attempts made to move its replicas into their
/// target log directories.
pub(super) struct InFlight<'a> {
    pub(super) moves: Vec<(Move, usize)>,
    pub(super) failures: &'a mut Failures,
}

impl Session<'_> {
    /// Polls `look` until no move remains. Errors other than a missing ACL are tolerated until the stall timeout, so
    /// that the wait survives a broker or controller restart. `later` is the work of later batches, for the progress
    /// display.
    pub(super) async fn wait(
        &self,
        later: &Remaining,
        mut look: impl AsyncFnMut() -> anyhow::Result<Remaining>,
    ) -> anyhow::Result<()> {
        let mut progress = Progress::default();
        let mut least = (usize::MAX, u64::MAX);
        let mut progressed_at = Instant::now();
        loop {
            let began = Instant::now();
            let cause = match look().await {
                Ok(remaining) if remaining.moves == 0 => return Ok(()),
                Ok(_) if self.is_held().await.unwrap_or(false) => {
                    progressed_at = Instant::now();
                    progress.show("Paused by `plimsoll hold`.");
                    String::new()
                }
                Ok(remaining) => {
                    if (remaining.moves, remaining.bytes) < least {
                        least = (remaining.moves, remaining.bytes);
                        progressed_at = Instant::now();
                    }
                    progress.show(&remaining.describe(later));
                    remaining.likely_cause()
                }
                Err(error) if is_unauthorized(&error) => return Err(error),
                Err(error) => {
                    progress.show(&format!("Waiting for the cluster: {error}"));
                    error.to_string()
                }
            };

            if progressed_at.elapsed() > self.pace.stall_timeout && !cause.is_empty() {
                bail!("the moves have made no progress for {}: {cause}", duration(self.pace.stall_timeout));
            }
            sleep(INTERVAL.max(began.elapsed() * 4)).await;
        }
    }

    /// Repeats `step` until it succeeds, for at most the stall timeout.
    pub(super) async fn retry<T: Default>(
        &self,
        later: &Remaining,
        step: impl AsyncFn() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut result = T::default();
        let look = async || {
            result = step().await?;
            Ok(Remaining::default())
        };
        self.wait(later, look).await?;
        Ok(result)
    }

    pub(super) async fn is_held(&self) -> anyhow::Result<bool> {
        Ok(self.holds().await?.has(Movement::Reassignment, SystemTime::now()))
    }

    /// Polls the progress of all replica moves in the cluster, including those that other clients started.
    pub(super) async fn look_at_all(&self) -> anyhow::Result<Remaining> {
        let reassignments = self.admin.reassignments().await?;
        let running = Vec::from_iter(self.admin.cluster().await?.running());
        let measured = self.measure(running.clone()).await?;
        let copies = copies(&measured);
        let size = |broker: &BrokerId, name: &TopicPartition| {
            copies.get(&(*broker, name)).into_iter().flatten().map(|(_, it)| it.size_bytes).max().unwrap_or(0)
        };

        let mut remaining = Remaining { moves: reassignments.len(), ..Remaining::default() };
        for (name, Reassignment { replicas, adding, .. }) in &reassignments {
            let bytes = replicas.iter().map(|broker| size(broker, name)).max().unwrap_or(0);
            remaining.bytes += adding.iter().map(|broker| bytes - size(broker, name)).sum::<u64>();
            remaining.down.extend(adding.iter().filter(|broker| !running.contains(broker)));
        }
        for ((broker, name), found) in &copies {
            for (_, future) in found.iter().filter(|(_, replica)| replica.is_future) {
                remaining.moves += 1;
                remaining.bytes += size(broker, name) - future.size_bytes;
            }
        }
        Ok(remaining)
    }

    /// Polls a batch's moves, sends any follow-up requests that they need, and removes the finished moves.
    pub(super) async fn look_at_batch(&self, batch: &mut InFlight<'_>) -> anyhow::Result<Remaining> {
        let reassignments = self.admin.reassignments().await?;
        let running: BTreeSet<_> = self.admin.cluster().await?.running().collect();
        let involved =
            batch.moves.iter().flat_map(|(planned, _)| planned.before.iter().chain(&planned.after));
        let measured = self.measure(&involved.copied().collect::<BTreeSet<_>>() & &running).await?;
        let copies = copies(&measured);
        let own = batch.moves.iter().filter_map(|(planned, _)| reassignments.get_key_value(&planned.name));
        let cancellable = self.admin.check_cancellations(own).await;

        let mut rooms = Rooms::new(&measured);
        let mut remaining = Remaining::default();
        let mut steps = Steps::default();
        batch.moves.retain_mut(|(planned, attempts)| {
            let found =
                |broker: &BrokerId| copies.get(&(*broker, &planned.name)).map_or(&[][..], Vec::as_slice);
            let sizes = planned.before.iter().flat_map(found).map(|(_, replica)| replica.size_bytes);
            let bytes = sizes.max().unwrap_or(planned.bytes);
            let is_reassigning = reassignments.contains_key(&planned.name);
            let may_cancel = cancellable.get(&planned.name).is_none_or(Result::is_ok);
            let mut is_running = is_reassigning;

            for (broker, path) in &planned.copies {
                let current = found(broker).iter().find(|(_, replica)| !replica.is_future);
                let copy = found(broker).iter().find(|(directory, _)| directory == path);
                let is_in_place = copy.is_some_and(|(_, replica)| !replica.is_future);
                // Stop waiting for a replica that is in place or missing. A missing replica means that the topic
                // was deleted or an operator cancelled the move.
                if !is_reassigning && (is_in_place || current.is_none()) {
                    continue;
                }

                let missing_bytes = bytes.saturating_sub(copy.map_or(0, |(_, replica)| replica.size_bytes));
                if !running.contains(broker) {
                    remaining.down.insert(*broker);
                } else if !rooms.take(*broker, path, missing_bytes) && may_cancel {
                    batch.failures.add(
                        &planned.name,
                        format!("cancelled: {path} of broker {broker} has no room below its low watermark"),
                    );
                    steps.cancel(planned, is_reassigning, &copies);
                    return false;
                } else if current.is_some() && copy.is_none() {
                    *attempts += 1;
                    if *attempts > ATTEMPTS_MAX * planned.copies.len() && !is_reassigning {
                        batch.failures.add(
                            &planned.name,
                            format!("broker {broker} cannot copy it to {path}; see its log"),
                        );
                        return false;
                    }
                    steps.directories.entry(*broker).or_default().insert(planned.name.clone(), path.clone());
                }
                remaining.bytes += missing_bytes;
                is_running = true;
            }
            is_running
        });

        self.take_steps(steps, batch.failures).await;
        remaining.moves = batch.moves.len();
        Ok(remaining)
    }

    async fn take_steps(&self, steps: Steps, failures: &mut Failures) {
        if !steps.cancellations.is_empty() {
            failures.keep("cancelling", without_deleted(self.admin.reassign(&steps.cancellations).await));
        }
        for (broker, directories) in &steps.directories {
            // Only print errors here, because the next poll retries any request that was refused.
            for (name, result) in self.admin.move_to_directories(*broker, directories).await {
                if let Err(error) = result {
                    eprintln!("Broker {broker} does not move {name} between its directories: {error}");
                }
            }
        }
    }
}

/// The requests to send after one poll of the moves.
#[derive(Default)]
struct Steps {
    cancellations: BTreeMap<TopicPartition, Option<Vec<BrokerId>>>,
    directories: BTreeMap<BrokerId, BTreeMap<TopicPartition, String>>,
}

impl Steps {
    fn cancel(&mut self, planned: &Move, is_reassigning: bool, copies: &Copies<'_>) {
        if is_reassigning {
            self.cancellations.insert(planned.name.clone(), None);
        }
        // Moving a replica to its current directory cancels its pending move between directories.
        for (broker, _) in &planned.copies {
            let mut found = copies.get(&(*broker, &planned.name)).into_iter().flatten();
            if let Some((path, _)) = found.find(|(_, replica)| !replica.is_future) {
                self.directories.entry(*broker).or_default().insert(planned.name.clone(), (*path).to_owned());
            }
        }
    }
}

impl Remaining {
    pub(super) fn new(moves: usize, bytes: u64) -> Self {
        Self { moves, bytes, down: BTreeSet::new() }
    }

    fn describe(&self, later: &Self) -> String {
        let left = format!(
            "{} to go, {} to copy.",
            count(self.moves + later.moves, "move"),
            bytes(self.bytes + later.bytes)
        );
        if self.down.is_empty() { left } else { format!("{left} Waiting for broker {}.", list(&self.down)) }
    }

    fn likely_cause(&self) -> String {
        if self.down.is_empty() {
            "the partitions may have no leader, or grow faster than --throttle copies them".to_owned()
        } else {
            format!("broker {} is down", list(&self.down))
        }
    }
}
