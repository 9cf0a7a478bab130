//! The steps of `rebalance` and `broker drain`: finish earlier moves, plan, confirm, move, and plan again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use security::acl::Operation;
use wire::ids::{BrokerId, TopicPartition};

use super::batch::{self, Move};
use super::layout::Layout;
use super::plan::{Goal, Plan};
use super::report::Report;
use super::throttle::Throttles;
use super::watch::Remaining;
use super::{Pace, Watermarks, leaders};
use crate::client::{self, Admin, ConfigChange, Guarded, Resource};
use crate::commands::Undo;
use crate::terminal::{Failures, Output, StopSignals, count, list, printable};

/// The most plans that one command executes. Replanning picks up failed moves and changes in the cluster.
const PLANS_MAX: usize = 3;

const CORDONED: &str = "cordoned.log.dirs";

const FOUND_THROTTLES: &str = "Topics list throttled replicas. These lists and every broker's own replication rates \
                               are removed once the moves in flight have ended.";

pub(super) struct Session<'a> {
    pub(super) admin: &'a Admin,
    pub(super) watermarks: &'a dyn Watermarks,
    pub(super) output: Output,
    pub(super) pace: Pace,
}

impl Session<'_> {
    pub(super) async fn reach(&self, goal: &Goal) -> anyhow::Result<()> {
        let mut report = None;
        self.admin.rehearse(self.pace.consent, Operation::Alter, Guarded::Cluster).await?;
        let mut signals = StopSignals::catch()?;
        let result = tokio::select! {
            result = self.plan_and_move(goal, &mut report) => result,
            () = signals.next() => Err(anyhow!("interrupted")),
        };

        if let Some(mut report) = report {
            report.is_done = result.is_ok() && !self.pace.consent.is_dry_run();
            self.output.result(&report, "")?;
        }
        if result.is_err() && !self.pace.consent.is_dry_run() {
            self.describe_leftovers().await;
        }
        result
    }

    async fn describe_leftovers(&self) {
        if self.admin.moves().await.is_ok_and(|it| !it.reassignments.is_empty() || !it.copies.is_empty()) {
            eprintln!(
                "Moves are in flight. Run this command again to resume; `plimsoll partition cancel` ends them."
            );
        }
        if Throttles::find(self.admin).await.is_ok_and(|throttles| !throttles.is_empty()) {
            eprintln!(
                "Replication throttles are set. `plimsoll rebalance` offers to remove them before it plans."
            );
        }
    }

    async fn plan_and_move(&self, goal: &Goal, total: &mut Option<Report>) -> anyhow::Result<()> {
        let mut layout = self.survey().await?;
        check(goal, &layout)?;
        if matches!(goal, Goal::Even { .. }) {
            let hidden = self.hidden_topics(&layout.registered).await?.finish();
            hidden.context("a rebalance needs a user with Describe on every topic")?;
        }
        ensure!(!self.is_held().await?, "reassignments are paused; `plimsoll hold --release` resumes them");
        if !self.pace.consent.is_dry_run() {
            if self.finish_earlier_moves(&layout).await? {
                layout = self.retry(&Remaining::default(), async || self.survey().await).await?;
            }
        } else if !Throttles::find(self.admin).await?.is_empty() {
            self.output.text(FOUND_THROTTLES);
        }

        let mut failures = Failures::default();
        let mut cordoned = BTreeSet::new();
        for round in 0..=PLANS_MAX {
            let plan = Plan::new(layout, goal);
            let moves = batch::moves(&plan);
            let is_last = moves.is_empty() || round == PLANS_MAX;
            let elections =
                if matches!(goal, Goal::Even { .. }) { leaders::misplaced(&plan.before) } else { Vec::new() };
            if is_last && !moves.is_empty() {
                failures.add(count(moves.len(), "partition"), "still to be moved; run the command again");
                return failures.finish();
            }

            let mut report = Report::new(&plan, &moves, self.pace.throttle);
            report.elections = if is_last { elections.len() } else { 0 };
            report.warnings = self.warnings(goal, &moves).await;
            if round == 0 || !is_last {
                self.output.text(&report);
                report.warnings.iter().for_each(|warning| self.output.text(warning));
            }
            match total {
                Some(total) => total.extend(report),
                None => *total = Some(report),
            }

            let mut obstacles = Failures::default();
            plan.obstacles.iter().for_each(|(name, obstacle)| obstacles.add(name, obstacle));
            if let Goal::Drain { brokers, .. } = goal {
                obstacles.merge(self.hidden_topics(brokers).await?);
            }
            if is_last {
                obstacles.finish().context("cannot drain")?;
                let may_cordon = matches!(goal, Goal::Drain { .. })
                    && (round > 0
                        || self
                            .pace
                            .consent
                            .confirm("Nothing needs to move. Keep new replicas off it?")
                            .await?);
                // A broker may have returned since the last cordon, and got a replica since the survey.
                if may_cordon && self.cordon(goal, &plan.before, &mut cordoned).await? && round < PLANS_MAX {
                    layout = self.survey().await?;
                    continue;
                }
                return self.conclude(goal, &plan, elections, round > 0).await;
            }
            for line in obstacles.lines() {
                self.output.text(format_args!("Cannot drain {line}"));
            }
            if !self.pace.consent.confirm("Carry out this plan?").await? {
                return obstacles.finish().context("cannot drain");
            }

            self.cordon(goal, &plan.before, &mut cordoned).await?;
            failures = self.carry_out(moves).await?;
            for line in failures.lines() {
                self.output.text(line);
            }
            layout = self.survey_when_settled().await?;
        }
        unreachable!("the last round returns")
    }

    async fn hidden_topics(&self, brokers: &BTreeSet<BrokerId>) -> anyhow::Result<Failures> {
        Ok(self.admin.hidden_topics(&self.admin.all_topics().await?, brokers.iter().copied()).await)
    }

    /// Waits for the moves that were already in flight, and returns whether there were any.
    async fn finish_earlier_moves(&self, layout: &Layout) -> anyhow::Result<bool> {
        let throttles = Throttles::find(self.admin).await?;
        if !throttles.is_empty() {
            self.output.text(FOUND_THROTTLES);
            self.pace.consent.confirm("Remove them?").await?;
        }
        let moving = layout.partitions.iter().filter(|partition| partition.is_moving).count();
        let later = Remaining::default();
        if moving > 0 {
            self.output.text(format_args!("Waiting for {} in flight.", count(moving, "move")));
            self.retry(&later, async || throttles.apply(self.admin, self.pace.throttle).await).await?;
            let reassignments = self.retry(&later, async || Ok(self.admin.reassignments().await?)).await?;
            self.wait(&later, async || self.look_at_all().await).await?;
            self.until_brokers_know(reassignments.into_iter().map(Move::from).collect()).await;
        }
        if !throttles.is_empty() {
            self.output.text("Removing the throttles of earlier moves.");
        }
        self.retry(&later, async || throttles.remove(self.admin).await).await?;
        Ok(moving > 0)
    }

    /// Reads the layout, retrying until no partition is moving. Brokers see a move complete at different times,
    /// and a broker may be restarting.
    async fn survey_when_settled(&self) -> anyhow::Result<Layout> {
        let mut layout = Layout::default();
        let look = async || {
            layout = self.survey().await?;
            let moves = layout.partitions.iter().filter(|partition| partition.is_moving).count();
            Ok(Remaining::new(moves, 0))
        };
        self.wait(&Remaining::default(), look).await?;
        Ok(layout)
    }

    /// Cordons the directories being drained. Brokers that are down are skipped: they cannot be configured, and
    /// get no new replicas. Returns whether it has changed a config.
    async fn cordon(
        &self,
        goal: &Goal,
        layout: &Layout,
        done: &mut BTreeSet<BrokerId>,
    ) -> anyhow::Result<bool> {
        let Goal::Drain { brokers, directory, .. } = goal else { return Ok(false) };
        let mut has_changed = false;
        for broker in brokers {
            let mut own = layout.directories.iter().filter(|it| it.broker == *broker && !it.is_offline);
            let Some(found) =
                own.find(|it| directory.as_ref().is_none_or(|path| Path::new(path) == Path::new(&it.path)))
            else {
                continue;
            };
            if !done.insert(*broker) {
                continue;
            }
            let resource = Resource::Broker(*broker);
            let configs = client::only(self.admin.configs([resource.clone()], &[CORDONED]).await)?;
            let change = match configs
                .get(CORDONED)
                .map(|config| config.value.as_deref().unwrap_or_default().trim())
            {
                None => {
                    eprintln!("Broker {broker} has no {CORDONED}, so new topics can still be placed on it.");
                    continue;
                }
                Some(paths)
                    if paths == "*"
                        || (directory.is_some() && paths.split(',').any(|it| it.trim() == found.path)) =>
                {
                    continue;
                }
                Some(_) if directory.is_some() => ConfigChange::Append(found.path.clone()),
                Some(_) => ConfigChange::Set("*".to_owned()),
            };
            let mut undo = Undo::read(self.admin, &resource, &[CORDONED]).await?;
            // The earlier value may name retired disks, which cannot be set again.
            if let ConfigChange::Append(path) = &change {
                undo.subtract_instead(CORDONED, path);
            } else {
                let is_present = |path: &str| {
                    layout
                        .directories
                        .iter()
                        .any(|it| it.broker == *broker && Path::new(&it.path) == Path::new(path))
                };
                undo.retain_items(CORDONED, is_present);
            }
            let changes = BTreeMap::from([(CORDONED.to_owned(), change)]);
            self.admin
                .alter_config(&resource, &changes, false)
                .await
                .with_context(|| format!("cordoning broker {broker}"))?;
            self.output.text(format_args!("Set {CORDONED} of broker {broker}. {undo}"));
            has_changed = true;
        }
        Ok(has_changed)
    }

    /// Runs the final steps once no replica is left to move: elects preferred leaders, and prints the outcome.
    async fn conclude(
        &self,
        goal: &Goal,
        plan: &Plan,
        elections: Vec<TopicPartition>,
        is_confirmed: bool,
    ) -> anyhow::Result<()> {
        if !elections.is_empty() {
            self.output.text(format_args!("Preferred leaders to elect: {}.", elections.len()));
            if is_confirmed || self.pace.consent.confirm("Elect them?").await? {
                self.elect(elections).await?;
            }
        }
        if matches!(goal, Goal::Even { .. })
            && let Some(hindrance) = plan.hindrance(goal)
        {
            bail!("cannot even out the directories: {hindrance}");
        }
        self.output.text(conclusion(goal, &plan.before));
        if is_confirmed {
            self.warnings(goal, &[]).await.iter().for_each(|warning| self.output.text(warning));
        }
        Ok(())
    }
}

/// Fails if the broker or directory to drain does not exist. Without this check, the drain would find no replicas to
/// move and report success.
fn check(goal: &Goal, layout: &Layout) -> anyhow::Result<()> {
    let Goal::Drain { brokers, directory, .. } = goal else { return Ok(()) };
    let hosts: BTreeSet<BrokerId> =
        layout.partitions.iter().flat_map(|it| &it.replicas).map(|it| it.broker).collect();
    for broker in brokers {
        if !layout.registered.contains(broker) && !hosts.contains(broker) {
            bail!("the cluster has no broker {broker}; it has {}", list(&layout.registered));
        }
        let Some(path) = directory else { continue };
        let own: Vec<_> =
            layout.directories.iter().filter(|it| it.broker == *broker).map(|it| &it.path).collect();
        ensure!(
            !own.is_empty(),
            "broker {broker} is down, so its replicas' directories are unknown; drain all of it"
        );
        ensure!(
            own.iter().any(|own| Path::new(own) == Path::new(path)),
            "broker {broker} has no log directory {path}; it has {}",
            list(own)
        );
    }
    Ok(())
}

fn conclusion(goal: &Goal, layout: &Layout) -> String {
    match goal {
        Goal::Drain { brokers, directory: Some(path), .. } => {
            format!("{} of broker {} has no replica.", printable(path), list(brokers))
        }
        Goal::Drain { brokers, .. } => {
            format!("Broker {} has no replica. Stop it, and run `plimsoll broker remove`.", list(brokers))
        }
        Goal::Even { moves_replicas: false, .. } => {
            "The leaders are as even as their replicas allow.".to_owned()
        }
        Goal::Even { tolerance, .. } => {
            let spread = layout.spread(&layout.usage());
            let limit = if spread > *tolerance && !layout.cordoned.is_empty() {
                " No further move helps. A partition with a replica on a cordoned broker can only be drained."
            } else if spread > *tolerance {
                " No further move helps: the partitions are too large, or their racks forbid it."
            } else {
                ""
            };
            format!("The directories differ by {:.1}% of their mean.{limit}", spread * 100.0)
        }
    }
}
