//! `plimsoll partition move`

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args};
use metadata::{Holds, Movement};
use security::acl::Operation;
use serde::Serialize;
use wire::ids::{BrokerId, TopicPartition};

use crate::client::{Admin, Guarded, LogDir, only};
use crate::commands::arguments::{self, Replicas};
use crate::commands::ids;
use crate::terminal::{Consent, Failures, Output, Progress, Table, count, duration, list, printable};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true).multiple(true))]
pub struct Move {
    /// The partitions, such as orders-0.
    #[arg(required = true, value_name = "TOPIC-PARTITION", value_parser = arguments::partition)]
    partitions: Vec<TopicPartition>,
    /// Their brokers afterwards, such as 2,3,4. The first is the preferred leader.
    #[arg(long, group = "target", value_name = "IDS", value_parser = arguments::replicas)]
    replicas: Option<Replicas>,
    /// The log directory of the replica on one broker, such as 2=/disk2/kafka. May be repeated.
    #[arg(long, group = "target", value_name = "ID=PATH", value_parser = directory)]
    directory: Vec<(BrokerId, String)>,
    /// Show the progress until the moves have completed. They go on if this is interrupted.
    #[arg(long)]
    wait: bool,
    /// Stop waiting after this time without progress.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = units::duration, requires = "wait")]
    stall_timeout: Duration,
    #[command(flatten)]
    consent: Consent,
}

/// The planned replica assignment of one partition.
struct Step {
    name: TopicPartition,
    from: Vec<BrokerId>,
    to: Vec<BrokerId>,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    partition: i32,
    old_replicas: Vec<i32>,
    new_replicas: Vec<i32>,
    is_started: bool,
}

impl Move {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        admin.rehearse(self.consent, Operation::Alter, Guarded::Cluster).await?;
        let steps = self.plan(admin).await?;
        check_accepted(admin, &steps).await?;
        let directories = self.directories(admin).await?;
        let places = list(self.directory.iter().map(|(broker, path)| format!("{broker}={path}")));
        let cells = steps
            .iter()
            .map(|step| [step.name.to_string(), list(&step.from), list(&step.to), places.clone()]);
        output.text(Table::new(["PARTITION", "REPLICAS", "NEW REPLICAS", "DIRECTORIES"], cells));

        let targets = steps.iter().map(|step| (step.name.clone(), step.to.clone())).collect();
        admin.writes_stopped_by(&targets).await.iter().for_each(|warning| output.text(warning));
        if !directories.is_empty()
            || steps.iter().any(|step| step.to.iter().any(|id| !step.from.contains(id)))
        {
            let sources: Vec<_> = steps.iter().flat_map(|step| &step.from).copied().collect();
            let warnings = admin.disks_filled_by(&targets, sources, &directories).await;
            warnings.iter().for_each(|warning| output.text(warning));
        }

        let shrinking = steps.iter().filter(|step| step.to.len() < step.from.len()).count();
        let is_agreed = match shrinking {
            0 => self.consent.proceed(),
            _ => {
                self.consent
                    .confirm(&format!("Leave {} with fewer replicas?", count(shrinking, "partition")))
                    .await?
            }
        };

        let mut failures = Failures::default();
        let mut started = BTreeSet::new();
        let mut text = String::new();
        if is_agreed {
            started = start(admin, &steps, &directories, &mut failures).await;
            text = format!(
                "Started {}. `plimsoll partition moves` shows the progress.",
                count(started.len(), "move")
            );
        }
        if !started.is_empty() && self.wait {
            let steps: Vec<_> = steps.iter().filter(|step| started.contains(&step.name)).collect();
            let moved = wait(admin, &steps, &directories, self.stall_timeout, &mut failures).await?;
            text = format!("Moved {}.", count(moved, "partition"));
        }

        let rows = steps.iter().map(|step| Row {
            topic: step.name.topic.to_string(),
            partition: step.name.partition,
            old_replicas: ids(&step.from),
            new_replicas: ids(&step.to),
            is_started: started.contains(&step.name),
        });
        let report =
            serde_json::json!({"dry_run": self.consent.is_dry_run(), "partitions": Vec::from_iter(rows)});
        output.result(&report, text)?;
        failures.finish()
    }

    async fn plan(&self, admin: &Admin) -> anyhow::Result<Vec<Step>> {
        let cluster = admin.cluster().await?;
        let reassignments = admin.reassignments().await?;
        let mut steps = Vec::new();
        for partition in super::find(admin, &self.partitions).await? {
            let name = partition.name;
            let from = reassignments.get(&name).map_or(partition.replicas, |moving| moving.target());
            let to = self.replicas.clone().map_or_else(|| from.clone(), |Replicas(brokers)| brokers);
            for id in to.iter().filter(|id| !from.contains(id)) {
                let broker = cluster.broker(*id).with_context(|| format!("there is no broker {id}"))?;
                ensure!(!broker.is_fenced, "broker {id} is not running, so the move would not complete");
            }
            for (id, _) in &self.directory {
                ensure!(
                    to.contains(id),
                    "--directory names broker {id}, but the replicas of {name} are {}",
                    list(&to)
                );
            }
            steps.push(Step { name, from, to });
        }
        Ok(steps)
    }

    /// Validates the `--directory` arguments, and returns the target log directory for each broker. A broker with
    /// only one log directory is omitted, because its replica cannot be anywhere else.
    async fn directories(&self, admin: &Admin) -> anyhow::Result<BTreeMap<BrokerId, String>> {
        let mut directories = BTreeMap::new();
        for (broker, path) in &self.directory {
            let present =
                only(admin.log_dirs([*broker]).await).with_context(|| format!("broker {broker}"))?;
            let paths = list(present.iter().map(|directory| printable(&directory.path)));
            let found = present.iter().find(|directory| Path::new(&directory.path) == Path::new(path));
            let found = found
                .with_context(|| format!("broker {broker} has no log directory {path}; it has {paths}"))?;
            ensure!(found.error.is_none(), "{path} of broker {broker} is offline");
            let is_there =
                |name: &TopicPartition| found.replicas.iter().any(|replica| replica.partition == *name);
            ensure!(
                !found.is_cordoned || self.partitions.iter().all(is_there),
                "{path} of broker {broker} is cordoned"
            );
            if present.len() > 1 {
                ensure!(
                    directories.insert(*broker, found.path.clone()).is_none(),
                    "broker {broker} is named twice"
                );
            }
        }
        Ok(directories)
    }
}

/// Fails where the controller would refuse the reassignments, so that a dry run fails too. What the user may not
/// describe is left to the controller.
async fn check_accepted(admin: &Admin, steps: &[Step]) -> anyhow::Result<()> {
    if steps.iter().any(|step| step.from != step.to)
        && let Ok(held) = admin.held_movements().await
    {
        let is_held = Holds::parse(&held)?.has(Movement::Reassignment, SystemTime::now());
        ensure!(
            !is_held,
            "reassignments are paused by {}; `plimsoll hold --release` resumes them",
            Holds::KEY
        );
    }

    let named = steps.iter().filter(|step| step.from != step.to).flat_map(|step| step.to.iter().copied());
    for (broker, directories) in admin.log_dirs(BTreeSet::from_iter(named)).await {
        ensure!(
            !directories.is_ok_and(|directories| LogDir::are_all_cordoned(&directories)),
            "no assignment may name broker {broker}, because all its log directories are cordoned"
        );
    }
    Ok(())
}

fn directory(text: &str) -> anyhow::Result<(BrokerId, String)> {
    let (broker, path) = text.split_once('=').context("ID=PATH is expected, such as 2=/disk2/kafka")?;
    Ok((arguments::broker(broker)?, path.to_owned()))
}

/// Submits the directory moves and reassignments, and returns the partitions whose moves have started.
async fn start(
    admin: &Admin,
    steps: &[Step],
    directories: &BTreeMap<BrokerId, String>,
    failures: &mut Failures,
) -> BTreeSet<TopicPartition> {
    // Request the log directories before reassigning, so that new replicas are created directly in them.
    let mut started: BTreeSet<_> = steps.iter().map(|step| step.name.clone()).collect();
    place(admin, &mut started, directories, failures).await;

    let changing = steps.iter().filter(|step| step.from != step.to && started.contains(&step.name));
    let targets = changing.map(|step| (step.name.clone(), Some(step.to.clone()))).collect();
    for (name, result) in admin.reassign(&targets).await {
        if failures.check(&name, result).is_none() {
            started.remove(&name);
        }
    }

    // Repeat AlterReplicaLogDirs until the new replicas exist. A broker keeps the requested directory of a replica
    // that it has not created yet only in memory, so a restart would lose the request.
    let deadline = Instant::now() + admin.options().timeout();
    loop {
        let absent = place(admin, &mut started, directories, failures).await;
        if absent.is_empty() || Instant::now() >= deadline {
            failures.extend(
                absent
                    .iter()
                    .map(|name| (name, "the move has started, but its new replica does not exist yet")),
            );
            return started;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends AlterReplicaLogDirs. Removes refused partitions from `partitions`, and returns the partitions whose
/// replica does not exist yet.
async fn place(
    admin: &Admin,
    partitions: &mut BTreeSet<TopicPartition>,
    directories: &BTreeMap<BrokerId, String>,
    failures: &mut Failures,
) -> BTreeSet<TopicPartition> {
    let mut absent = BTreeSet::new();
    for (broker, path) in directories {
        let wanted = partitions.iter().map(|name| (name.clone(), path.clone())).collect();
        for (name, result) in admin.move_to_directories(*broker, &wanted).await {
            match failures.check(format_args!("{name} on broker {broker}"), result) {
                Some(true) => {}
                Some(false) => drop(absent.insert(name)),
                None => drop(partitions.remove(&name)),
            }
        }
    }
    absent
}

/// Waits for the moves to end, and returns how many reached their target. Another client may cancel or retarget a
/// move meanwhile.
async fn wait(
    admin: &Admin,
    steps: &[&Step],
    directories: &BTreeMap<BrokerId, String>,
    stall_timeout: Duration,
    failures: &mut Failures,
) -> anyhow::Result<usize> {
    let names: BTreeSet<_> = steps.iter().map(|step| step.name.clone()).collect();
    until_ended(admin, &names, stall_timeout).await?;

    // Retry the placement check briefly, because brokers see a completed move later than the controller does.
    let names = Vec::from_iter(names);
    let deadline = Instant::now() + admin.options().timeout() / 6;
    loop {
        let astray = astray(admin, steps, &names, directories).await?;
        if astray.is_empty() || Instant::now() >= deadline {
            failures.extend(astray.iter().map(|name| (name, "the move was cancelled or changed")));
            return Ok(steps.len() - astray.len());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Shows the progress until none of the partitions is moving.
async fn until_ended(
    admin: &Admin,
    names: &BTreeSet<TopicPartition>,
    stall_timeout: Duration,
) -> anyhow::Result<()> {
    let mut progress = Progress::default();
    let mut last = None;
    let mut progressed_at = Instant::now();
    loop {
        let moves = admin.moves().await?;
        let moving = names.iter().filter(|name| moves.includes(name)).count();
        if moving == 0 {
            return Ok(());
        }

        let obstacles = admin.move_obstacles(&moves, |name| names.contains(name)).await;
        let cause = String::from_iter(obstacles.iter().map(|obstacle| format!("; {obstacle}")));
        // A new replica also progresses while its future log waits.
        let copies = moves.copies.iter().filter(|copy| names.contains(&copy.partition));
        let state = (moving, copies.map(|copy| copy.copied_bytes).sum::<u64>());
        if last.replace(state) != Some(state) {
            progressed_at = Instant::now();
        }
        ensure!(
            progressed_at.elapsed() <= stall_timeout,
            "the moves have made no progress for {}{cause}. They go on; `plimsoll partition cancel` ends them",
            duration(stall_timeout)
        );
        progress.show(&format!("Moving {}: {}{cause}", count(moving, "partition"), moves.progress(names)));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The partitions whose replicas are not on the requested brokers or in the requested directories.
async fn astray(
    admin: &Admin,
    steps: &[&Step],
    names: &[TopicPartition],
    directories: &BTreeMap<BrokerId, String>,
) -> anyhow::Result<BTreeSet<TopicPartition>> {
    let partitions = super::find(admin, names).await?;
    let elsewhere =
        partitions.into_iter().zip(steps).filter(|(partition, step)| partition.replicas != step.to);
    let mut astray: BTreeSet<_> = elsewhere.map(|(partition, _)| partition.name).collect();

    for (broker, path) in directories {
        let present = only(admin.log_dirs([*broker]).await).with_context(|| format!("broker {broker}"))?;
        let replicas = present.iter().filter(|directory| directory.path == *path).flat_map(|it| &it.replicas);
        let arrived: BTreeSet<_> = replicas.filter(|it| !it.is_future).map(|it| &it.partition).collect();
        astray.extend(names.iter().filter(|name| !arrived.contains(name)).cloned());
    }
    Ok(astray)
}
