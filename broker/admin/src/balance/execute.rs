//! Carries out a plan, one batch after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use anyhow::ensure;
use wire::ids::BrokerId;

use super::batch::{self, Move, Rooms};
use super::run::Session;
use super::throttle::{Throttles, without_deleted};
use super::watch::{InFlight, Remaining};
use crate::terminal::Failures;

impl Session<'_> {
    /// Executes the moves in batches, and returns those that were refused or cancelled.
    pub(super) async fn carry_out(&self, moves: Vec<Move>) -> anyhow::Result<Failures> {
        let mut failures = Failures::default();
        let mut later = Remaining::new(moves.len(), moves.iter().map(Move::copied_bytes).sum());
        for planned in batch::batches(moves, self.pace.throttle) {
            // Delay the batch while reassignments are paused or the cluster does not respond.
            let mut admitted = None;
            let admit = async || {
                if !self.is_held().await? {
                    let moves = self.admit(&planned, &mut failures).await?;
                    let throttles = Throttles::prepare(self.admin, &moves).await?;
                    // Fail if another command has throttles in place. This command would mistake that command's rates
                    // for the operator's own settings and restore them afterwards, so they would never be removed.
                    ensure!(Throttles::find(self.admin).await?.is_empty(), "other moves are throttled");
                    admitted = Some((throttles, moves));
                }
                Ok(Remaining::new(usize::from(admitted.is_none()), 0))
            };
            self.wait(&later, admit).await?;
            let (throttles, moves) = admitted.unwrap_or_default();
            self.retry(&later, async || throttles.apply(self.admin, self.pace.throttle).await).await?;

            later.moves -= planned.len();
            later.bytes -= planned.iter().map(Move::copied_bytes).sum::<u64>();
            self.run_batch(moves, &later, &mut failures).await?;
            self.retry(&later, async || throttles.remove(self.admin).await).await?;
        }
        Ok(failures)
    }

    /// Returns the moves that may start: the partition is unchanged since planning, and the targets have space.
    async fn admit(&self, moves: &[Move], failures: &mut Failures) -> anyhow::Result<Vec<Move>> {
        let running: BTreeSet<_> = self.admin.cluster().await?.running().collect();
        let holds = self.holds().await?;
        let targets: BTreeSet<_> =
            moves.iter().flat_map(|it| &it.copies).map(|(broker, _)| *broker).collect();
        let measured = self.measure(&targets & &running).await?;
        let topics = self.admin.topics(moves.iter().map(|planned| planned.name.topic.to_string())).await;
        let reassignments = self.admin.reassignments().await?;

        let mut rooms = Rooms::new(&measured);
        let mut admitted = Vec::new();
        for planned in moves.iter().filter(|planned| !reassignments.contains_key(&planned.name)) {
            let topic = topics.get(planned.name.topic.as_str()).and_then(|topic| topic.as_ref().ok());
            let partition = topic.and_then(|topic| topic.partition(planned.name.partition));
            if partition.is_none_or(|partition| partition.replicas != planned.before) {
                continue;
            }
            let refusing = planned.copies.iter().find(|(broker, path)| {
                holds.keeps_from(*broker, SystemTime::now()) || !rooms.take(*broker, path, planned.bytes)
            });
            match refusing {
                Some((broker, path)) => {
                    failures.add(
                        &planned.name,
                        format!("not begun: {path} of broker {broker} is down, held or out of room"),
                    );
                }
                None => admitted.push(planned.clone()),
            }
        }
        Ok(admitted)
    }

    async fn run_batch(
        &self,
        mut moves: Vec<Move>,
        later: &Remaining,
        failures: &mut Failures,
    ) -> anyhow::Result<()> {
        self.request_directories(&moves).await;
        let reassigned = moves.iter().filter(|planned| planned.before != planned.after);
        let targets = reassigned.map(|planned| (planned.name.clone(), Some(planned.after.clone()))).collect();
        let accepted = failures.keep("", without_deleted(self.admin.reassign(&targets).await));
        moves.retain(|planned| planned.before == planned.after || accepted.contains_key(&planned.name));

        let mut batch =
            InFlight { moves: moves.iter().map(|planned| (planned.clone(), 0)).collect(), failures };
        self.wait(later, async || self.look_at_batch(&mut batch).await).await?;
        self.until_brokers_know(moves).await;
        Ok(())
    }

    /// Tells each broker where to create its new replicas, so that they need no second move between its directories.
    async fn request_directories(&self, moves: &[Move]) {
        let mut requested = BTreeMap::<BrokerId, BTreeMap<_, _>>::new();
        for planned in moves {
            for (broker, path) in planned.copies.iter().filter(|(id, _)| !planned.before.contains(id)) {
                requested.entry(*broker).or_default().insert(planned.name.clone(), path.clone());
            }
        }
        for (broker, directories) in &requested {
            // The polls of the batch repeat a request that fails, and report its error.
            self.admin.move_to_directories(*broker, directories).await;
        }
    }

    /// Waits until every broker's metadata shows the moves as complete. Stale metadata lists both the old and the
    /// new replicas, so a plan based on it would raise the replication factor.
    pub(super) async fn until_brokers_know(&self, moves: Vec<Move>) {
        let names = Vec::from_iter(moves.iter().map(|it| it.name.topic.to_string()).collect::<BTreeSet<_>>());
        if names.is_empty() {
            return;
        }
        let knows = async |peer: &_| {
            let topics = self.admin.describe_topics(peer, &names).await?;
            Ok(moves.iter().all(|planned| {
                let topic = topics.get(planned.name.topic.as_str()).and_then(|topic| topic.as_ref().ok());
                let Some(partition) = topic.and_then(|topic| topic.partition(planned.name.partition)) else {
                    return true;
                };
                let can_be_cancelled = planned.after.iter().any(|broker| !planned.before.contains(broker));
                partition.replicas == planned.after
                    || (can_be_cancelled && partition.replicas == planned.before)
            }))
        };
        self.admin.until_applied(knows).await;
    }
}
