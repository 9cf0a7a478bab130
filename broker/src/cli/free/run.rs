//! Runs commands that free space, chosen by the operator or automatically, until the log directories have enough.

use std::time::{Duration, Instant};

use admin::client::Admin;
use admin::terminal::{Failures, ask, bytes, is_interactive};
use anyhow::{Context as _, ensure};
use futures::future::join_all;
use tokio::process::Command;
use wire::ids::TopicPartition;

use super::allowance::Allowances;
use super::choice::{Choice, UnderWay};
use super::disks::{self, Disk, Place};
use super::policy::{Policy, is_deletion};
use super::rehearsal::Rehearsal;
use super::screen::Screen;
use super::survey::Survey;
use super::watch::{self, End, Expected};
use super::{CHILD_VARIABLE, Free, backlog};
use crate::cli::advice::{self, Invocation};
use crate::cli::describe;
use crate::pressure::advice::{Action, Middles, Risk, TOPICS_MAX, WorkKind};

/// A path to the running executable that works even if the binary was deleted or replaced.
const OWN_PROGRAM: &str = "/proc/self/exe";
/// An unattended run considers this many of a directory's topics, so that a few large ones do not raise its risk.
const UNATTENDED_TOPICS_MAX: usize = 50;
/// How often a deletion is planned again because the need has fallen meanwhile. Each fall is by a ninth or more, so a
/// need that only falls is as good as gone before this.
const REPLANS_MAX: u32 = 100;
const RESURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// The least wait for deleted records to leave the disk. A segment is split 30 s after it was last sent to a client.
const DELETION_WAIT_MIN: Duration = Duration::from_secs(45);
/// The least wait for deleted logs to leave a directory that is not saturated. `file.delete.delay.ms` is 60 s by default.
const ROOM_WAIT_MIN: Duration = Duration::from_secs(75);
/// The pause between two surveys during that wait.
const ROOM_POLL_INTERVAL: Duration = Duration::from_secs(5);
const REFILLS: &str = "it fills again as its replicas catch up";

pub(super) struct Run<'a> {
    pub(super) free: &'a Free,
    pub(super) admin: &'a Admin,
    /// The latest view of the cluster.
    pub(super) survey: Survey,
    pub(super) applied: Vec<Choice>,
    pub(super) planned: Vec<Choice>,
    /// What an unattended run may still delete.
    pub(super) allowances: Allowances,
    /// The middle of each partition when an unattended run first saw it, so that its oldest records stay the same ones.
    pub(super) middles: Middles,
}

impl Run<'_> {
    /// Looks at as many topics as a person can choose from.
    async fn look_at_largest(&mut self) -> anyhow::Result<()> {
        self.survey = self.take_survey(TOPICS_MAX).await?;
        Ok(())
    }

    pub(super) async fn look(&mut self) -> anyhow::Result<()> {
        let is_unattended = self.free.up_to.is_some() || self.free.lossless;
        if !is_unattended {
            self.middles.clear();
        }
        self.survey =
            self.take_survey(if is_unattended { UNATTENDED_TOPICS_MAX } else { TOPICS_MAX }).await?;
        Ok(())
    }

    async fn take_survey(&mut self, largest: usize) -> anyhow::Result<Survey> {
        let is_for_script = advice::is_for_script(self.free.output.is_json());
        Survey::take(
            self.admin,
            is_for_script,
            &self.free.topic,
            largest,
            &self.allowances,
            &mut self.middles,
        )
        .await
    }

    async fn show(&self, shows_commands: bool) -> anyhow::Result<()> {
        let backlogs = backlog::sizes(self.admin, &self.survey.directories).await?;
        self.free.output.text(Screen { survey: &self.survey, backlogs, shows_commands });
        Ok(())
    }

    /// Lists the options. With a `risk_max`, it also lists the steps that would be taken, and fails if they are not
    /// enough.
    pub(super) async fn rehearse(&mut self, risk_max: Option<Risk>) -> anyhow::Result<()> {
        self.survey
            .options
            .retain(|choice| risk_max.is_none_or(|risk_max| choice.suggestion.risk <= risk_max));
        self.show(true).await?;
        let mut failures = Failures::default();
        if let Some(risk_max) = risk_max {
            let planner = std::mem::take(&mut self.survey.planner);
            let Survey { options, under_way, directories, .. } = &self.survey;
            let rehearsal = Rehearsal::new(risk_max, planner, options.clone(), under_way, directories);
            let Rehearsal { steps, short, .. } = &rehearsal;
            let output = self.free.output;
            output.text(if steps.is_empty() {
                "\nIt would take no option."
            } else {
                "\nIt would take these, each only if it is still needed. Each counts its records from the present start:"
            });
            for Choice { suggestion, .. } in steps {
                output.text(format_args!(
                    "{} It frees {}.\n$ {}",
                    suggestion.summary(),
                    suggestion.freed(),
                    suggestion.command
                ));
            }
            for disk in short {
                let reason = if disk.is_refilled {
                    REFILLS
                } else if rehearsal.topic_count(&disk.place) >= UNATTENDED_TOPICS_MAX {
                    "its largest topics would not be enough, and only a real run goes on to the smaller ones"
                } else {
                    "the permitted options would not be enough"
                };
                failures.add(&disk.place, reason);
            }
            let has_failed =
                |disk: &Disk| disk.is_need_unknown || short.iter().any(|it| it.place == disk.place);
            let returning = directories
                .iter()
                .filter(|disk| disk.may_have_backlog && !disk.is_held() && !has_failed(disk))
                .collect();
            for (disk, lacking) in backlog::would_be_too_large(self.admin, returning, &rehearsal).await? {
                let reason =
                    format_args!("{REFILLS}: they would lack {} of their leaders' records", bytes(lacking));
                failures.add(&disk.place, reason);
            }
            let held = directories.iter().filter(|disk| disk.is_held());
            failures.extend(held.map(|disk| (&disk.place, "a hold would keep it saturated")));
            self.planned = join_all(rehearsal.steps.into_iter().map(|step| step.with_undo(self.admin))).await;
        }
        eprintln!("Dry run: nothing was changed.");
        failures.finish()
    }

    /// Takes the options up to `risk_max`, or else those that the operator picks. Fails unless the directories that were
    /// full `before` are online, with room to catch up.
    pub(super) async fn free_space(&mut self, risk_max: Option<Risk>, before: &[Disk]) -> anyhow::Result<()> {
        let were_full = backlog::places(before);
        if let Some(risk_max) = risk_max {
            self.automatically(risk_max, were_full.clone()).await?;
        } else {
            if is_interactive() {
                self.interactively(before.iter().any(Disk::is_full)).await?;
            } else {
                self.show(true).await?;
                self.ensure_none(
                    Disk::is_full,
                    "without a terminal, choose with --lossless, or with --up-to RISK --yes",
                )?;
            }
            self.ensure_room_to_catch_up(&were_full).await?;
        }

        let mut failures = Failures::default();
        for disk in self.survey.directories.iter().filter(|disk| were_full.contains(&disk.place)) {
            if disk.state != "online" && !disk.is_full() {
                failures.add(&disk.place, format_args!("it is {} now; see `plimsoll log-dirs`", disk.state));
            }
        }
        failures.finish()
    }

    async fn automatically(&mut self, risk_max: Risk, mut were_full: Vec<Place>) -> anyhow::Result<()> {
        let mut policy = Policy::new(risk_max, &self.survey.directories);
        let mut looked_again_since = None;
        let mut replans = 0;
        loop {
            self.wait_for_return().await?;
            let work = policy.take_work(&self.survey.under_way, &self.survey.directories);
            if !work.is_empty() {
                self.wait_for(&work, &policy).await?;
                continue;
            }
            let Some(choice) = policy.pick(&self.survey.options, &self.survey.directories).cloned() else {
                // Retry while committed offsets are unavailable: without them, deleting consumed records cannot be
                // offered.
                if risk_max >= Risk::ConsumedRecords
                    && self.looks_again(&policy, &mut looked_again_since).await?
                {
                    continue;
                }
                break;
            };
            if choice.suggestion.risk > Risk::ConsumedRecords
                && self.looks_again(&policy, &mut looked_again_since).await?
            {
                continue;
            }
            if is_deletion(choice.suggestion.risk) && self.has_need_fallen(&choice).await {
                replans += 1;
                ensure!(
                    replans <= REPLANS_MAX,
                    "the free space changes too fast to tell how much to delete; stop other programs that use the disk"
                );
                self.look().await?;
                continue;
            }

            (replans, looked_again_since) = (0, None);
            policy.note_taken(&choice, &self.survey.directories);
            self.allowances = policy.allowances.clone();
            // Stop if the command fails. Continuing could run a destructive command only because a harmless one
            // failed.
            self.apply(choice).await?;
            self.look().await?;
        }

        let is_pending =
            |disk: &&Disk| disk.is_return_held || (disk.is_short() && !policy.has_had_enough(disk));
        were_full.retain(|place| !self.survey.full().filter(is_pending).any(|disk| disk.place == *place));
        self.ensure_room_to_catch_up(&were_full).await?;
        if self.survey.directories.iter().any(|disk| policy.must_get_space(disk)) {
            self.look_at_largest().await?;
            self.show(true).await?;
        }
        // The size of its backlog is unknown if a leader is silent, or an ACL hides a topic.
        self.ensure_none(|disk| policy.must_get_space(disk) && disk.is_refilled, REFILLS)?;
        if risk_max >= Risk::OldestRecords {
            let is_in_vain =
                |disk: &Disk| disk.is_full_without_logs && (disk.is_full() || policy.must_get_space(disk));
            self.ensure_none(is_in_vain, "deleting every record would not be enough")?;
        }
        self.ensure_none(
            |disk| policy.must_get_space(disk) && policy.has_had_enough(disk),
            "what was deleted should have been enough, so it has filled again, or a snapshot or an open file keeps the space",
        )?;
        self.ensure_none(|disk| policy.must_get_space(disk), "no permitted option is left")?;
        self.ensure_none(
            Disk::is_held,
            "it has space, but a hold keeps it so until `plimsoll hold --release`",
        )?;
        self.ensure_none(Disk::is_full, "it has filled again")
    }

    /// Fails for the directories among `were_full` that got the space to return, but not for their replicas' backlog.
    /// Nothing is deleted for that: it would cost every replica the records for which only this one lacks room.
    async fn ensure_room_to_catch_up(&mut self, were_full: &[Place]) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        for (disk, backlog_bytes) in backlog::too_large(self.admin, were_full, self.free.wait).await? {
            failures.add(
                &disk.place,
                format_args!(
                    "{REFILLS}: they still lack {} of their leaders' records. Enlarge the disk, move replicas away, \
                     or trim their topics by {}",
                    bytes(backlog_bytes),
                    bytes(backlog_bytes + if disk.is_full() { disk.needed_bytes } else { 0 })
                ),
            );
        }
        if !failures.is_empty() {
            self.look().await?;
        }
        failures.finish()
    }

    /// A survey measures the needs first. Work that ended before it came to the logs is in neither measurement.
    async fn has_need_fallen(&self, choice: &Choice) -> bool {
        // A small cluster's survey is too short to notice another program that is freeing space.
        if !self.applied.iter().any(|taken| is_deletion(taken.suggestion.risk)) {
            tokio::time::sleep(RESURVEY_INTERVAL).await;
        }
        let later =
            disks::measure_brokers_of(self.admin, choice.directories.iter().map(|gain| &gain.place)).await;
        let mut served = choice.directories.iter().filter_map(|gain| gain.disk(&self.survey.directories));
        served.any(|disk| disk.needs_less_in(&later))
    }

    /// Waits until the work under way has freed its space, or is stuck.
    async fn wait_for(&mut self, work: &[UnderWay], policy: &Policy) -> anyhow::Result<()> {
        let mut expected = Expected::default();
        let mut timeout = self.free.wait;
        for UnderWay { gain, topic, description, kind } in work {
            self.free.output.text(format_args!("Waiting for {}: {description}", gain.place));
            if *kind == WorkKind::RoomElsewhere {
                continue;
            }
            match expected.gains.iter_mut().find(|other| other.place == gain.place) {
                Some(other) => other.freed_bytes += gain.freed_bytes,
                None => expected.gains.push(gain.clone()),
            }
            expected.topics.insert(topic.clone());
            match kind {
                WorkKind::Deletion | WorkKind::Trim => timeout = timeout.max(DELETION_WAIT_MIN),
                WorkKind::Move(partition) => expected.moved.extend([TopicPartition::new(topic, *partition)]),
                WorkKind::Upload => expected.is_uploading = true,
                WorkKind::Compaction | WorkKind::RoomElsewhere => {}
            }
        }
        watch::until_freed(self.admin, &expected, &self.survey.directories, timeout).await?;
        self.look().await?;
        if work.iter().any(|work| work.kind == WorkKind::RoomElsewhere) {
            self.wait_for_room_elsewhere(policy).await?;
        }
        Ok(())
    }

    /// Waits while a directory that needs space could move a replica once other directories have removed deleted logs.
    async fn wait_for_room_elsewhere(&mut self, policy: &Policy) -> anyhow::Result<()> {
        let began = Instant::now();
        let is_pending = |Survey { under_way, directories, .. }: &Survey| {
            let mut awaited = under_way.iter().filter(|work| work.kind == WorkKind::RoomElsewhere);
            awaited.any(|work| work.gain.disk(directories).is_some_and(|disk| policy.needs_space(disk)))
        };
        while is_pending(&self.survey) && began.elapsed() < self.free.wait.max(ROOM_WAIT_MIN) {
            tokio::time::sleep(ROOM_POLL_INTERVAL).await;
            self.look().await?;
        }
        Ok(())
    }

    /// Queries the cluster again if some groups' committed offsets are unknown, as happens while coordinators move
    /// off a full disk. Returns false if that is unnecessary, or after a third of the request timeout.
    async fn looks_again(&mut self, policy: &Policy, since: &mut Option<Instant>) -> anyhow::Result<bool> {
        let is_incomplete = self.survey.options.iter().any(|choice| choice.suggestion.is_unread_incomplete);
        let is_needed =
            is_incomplete && self.survey.directories.iter().any(|disk| policy.must_get_space(disk));
        if !is_needed || since.get_or_insert_with(Instant::now).elapsed() >= self.free.options.timeout() / 3 {
            return Ok(false);
        }
        tokio::time::sleep(RESURVEY_INTERVAL).await;
        self.look().await.map(|()| true)
    }

    async fn interactively(&mut self, was_full: bool) -> anyhow::Result<()> {
        loop {
            self.wait_for_return().await?;
            if was_full && self.survey.full().next().is_none() {
                return Ok(());
            }
            self.show(false).await?;
            if self.survey.options.is_empty() {
                return self.ensure_none(Disk::is_full, "no option frees anything");
            }
            self.survey.failures.lines().iter().for_each(|line| eprintln!("Not covered: {line}"));

            match self.pick().await? {
                Reply::Quit => return self.ensure_none(Disk::is_full, "no more options were picked"),
                Reply::Refresh => {}
                Reply::Option(choice) => {
                    if let Err(error) = self.apply(*choice).await {
                        eprintln!("{}\n", describe(&error));
                    }
                }
            }
            self.look().await?;
        }
    }

    async fn pick(&self) -> anyhow::Result<Reply> {
        let prompt =
            format!("\nPick an option (1-{}), r to refresh, or q to quit: ", self.survey.options.len());
        loop {
            let reply = ask(&prompt).await?;
            let option =
                |number: &str| self.survey.options.get(number.parse::<usize>().ok()?.checked_sub(1)?);
            match reply.as_deref() {
                None | Some("q") => return Ok(Reply::Quit),
                Some("r") => return Ok(Reply::Refresh),
                Some(number) => match option(number) {
                    Some(choice) => return Ok(Reply::Option(Box::new(choice.clone()))),
                    None => eprintln!("There is no such option."),
                },
            }
        }
    }

    /// Runs the suggested command exactly as it is printed. The command itself reports what it deletes.
    async fn apply(&mut self, choice: Choice) -> anyhow::Result<()> {
        let Free { consent, output, wait, .. } = self.free;
        let suggestion = &choice.suggestion;
        let line = suggestion.invocation.line(consent.is_agreed());
        output.text(format_args!("{} It frees {}.\n$ {line}", suggestion.summary(), suggestion.freed()));
        if suggestion.risk > Risk::Lossless && !suggestion.invocation.asks {
            suggestion.effects().iter().for_each(|effect| output.text(effect));
            ensure!(consent.confirm("Run it?").await?, "a dry run takes no option");
        }

        self.execute(&suggestion.invocation).await?;

        let disks = &self.survey.directories;
        let mut expected = Expected {
            gains: choice.directories.clone(),
            topics: [suggestion.topic.clone()].into(),
            is_uploading: suggestion.action == Action::Tier,
            ..Expected::default()
        };
        // An online directory keeps deleted files for minutes, but its need allows for them at once.
        let is_awaited = |disk: &Disk| disk.is_full() || (disk.is_short() && !is_deletion(suggestion.risk));
        expected.gains.retain(|gain| !suggestion.releases_hold() && gain.disk(disks).is_some_and(is_awaited));
        if let Action::Move { partition, target, .. } = &suggestion.action {
            expected.moved.insert(TopicPartition::new(&suggestion.topic, *partition));
            expected.target = Some(Place { broker: target.broker.0, path: target.path.clone() });
        }
        self.applied.push(choice.clone());
        if watch::until_freed(self.admin, &expected, disks, *wait).await? == End::TargetLacksRoom {
            for partition in &expected.moved {
                let cancellation = suggestion.invocation.cancellation(partition);
                output.text(format_args!(
                    "The target has no room for the rest of {partition} below its high watermark.\n$ {}",
                    cancellation.line(false)
                ));
                self.execute(&cancellation).await?;
            }
        }
        output.text("\n");
        Ok(())
    }

    async fn execute(&self, invocation: &Invocation) -> anyhow::Result<()> {
        let is_agreed = self.free.consent.is_agreed();
        let line = invocation.line(is_agreed);
        let mut command = Command::new(OWN_PROGRAM);
        command.arg0("plimsoll").args(invocation.words(is_agreed)).env(CHILD_VARIABLE, "1");
        if self.free.output.is_json() {
            command.stdout(std::io::stderr());
        }
        let status = command.status().await.with_context(|| format!("starting `{line}`"))?;
        ensure!(status.success(), "`{line}` did not succeed");
        Ok(())
    }

    /// Waits for the full directories to come back online. Returns at once if any of them still lacks space or is
    /// blocked by `plimsoll hold`.
    async fn wait_for_return(&mut self) -> anyhow::Result<()> {
        let is_returning = |disk: &Disk| !disk.lacks_room() && !disk.is_return_held;
        if self.survey.full().next().is_none() || !self.survey.full().all(is_returning) {
            return Ok(());
        }

        let has_ended = watch::until_returned(self.admin, self.free.wait).await?;
        self.look().await?;
        if has_ended {
            Ok(())
        } else {
            self.ensure_none(Disk::is_full, "it has space, so see its broker's log")
        }
    }

    fn ensure_none(&self, is_short: impl Fn(&Disk) -> bool, reason: &str) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        // An unknown need is already among the survey's failures.
        for disk in self.survey.directories.iter().filter(|disk| is_short(disk) && !disk.is_need_unknown) {
            let state = if disk.is_full() { "still saturated" } else { "still past the high disk watermark" };
            failures.add(&disk.place, format_args!("{state}; {reason}"));
        }
        failures.finish()
    }
}

enum Reply {
    Option(Box<Choice>),
    Refresh,
    Quit,
}
