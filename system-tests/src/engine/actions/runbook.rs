//! Runs the commands that the operator runbooks prescribe for damaged and deleted files, and checks that they take
//! effect.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Deserialize;

use super::Injector;
use crate::wait::{self, Probe};

/// How long to wait for a problem to appear in a broker's `log-dirs` report before concluding that there is none.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(8);

/// The output of `plimsoll log-dirs --json`.
#[derive(Deserialize)]
struct Report {
    directories: Vec<Directory>,
    damaged: Vec<Replica>,
}

#[derive(Deserialize)]
struct Directory {
    detached: Vec<Replica>,
}

#[derive(Deserialize)]
struct Replica {
    partition: String,
    #[serde(default)]
    state: String,
}

/// Picks from a `log-dirs` report the partitions on which to run a repair command.
type Selector = fn(Report) -> BTreeSet<String>;

impl Injector<'_> {
    /// Runs `log-dirs --drop-damaged` to discard the corrupt records of every partition that the node reports as
    /// unrepairable.
    pub(super) fn drop_damaged(&mut self, id: i32) -> anyhow::Result<()> {
        self.follow_runbook(id, "--drop-damaged", |report| {
            let unrepairable = report.damaged.into_iter().filter(|replica| replica.state == "unrepairable");
            unrepairable.map(|replica| replica.partition).collect()
        })
    }

    /// Confirms the removal of every segment whose files were deleted externally while the node was running.
    pub(super) fn confirm_removal(&mut self, id: i32) -> anyhow::Result<()> {
        self.follow_runbook(id, "--confirm-removal", |report| {
            let detached = report.directories.into_iter().flat_map(|directory| directory.detached);
            detached.map(|replica| replica.partition).collect()
        })?;
        self.mark_files_restored(id);
        Ok(())
    }

    /// Runs `log-dirs` with `option` on each partition that `select` picks from the node's report, until none
    /// remains.
    fn follow_runbook(&mut self, id: i32, option: &str, select: Selector) -> anyhow::Result<()> {
        let node = self.cluster.find(id)?;
        let listed = || {
            let report = serde_json::from_slice(&node.log_dirs(&[])?).context("reading the report")?;
            anyhow::Ok(select(report))
        };
        let Some(partitions) =
            self.poll_until_found(|| Ok(Some(listed()?).filter(|found| !found.is_empty())))?
        else {
            self.notes.push(format!("node {id} lists no partition for {option}"));
            return Ok(());
        };

        wait::until(self.timeout, || {
            let left = listed()?;
            for partition in &left {
                node.log_dirs(&[&format!("{option}={partition}")])?;
            }
            Ok(Probe::holds(left.is_empty(), || format!("{option} succeeds, but {left:?} stay listed")))
        })?;
        self.notes.push(format!("ran {option} for {}", Vec::from_iter(partitions).join(", ")));
        Ok(())
    }

    /// Polls `query` until it returns `Some`. Returns `None` if it still finds nothing after [`NOTICE_TIMEOUT`]. A
    /// query that fails is retried until the overall timeout.
    pub(super) fn poll_until_found<T>(
        &self,
        query: impl Fn() -> anyhow::Result<Option<T>>,
    ) -> anyhow::Result<Option<T>> {
        let started = Instant::now();
        let found = wait::until(self.timeout.max(2 * NOTICE_TIMEOUT), || {
            let found = query()?;
            if found.is_some() || started.elapsed() >= NOTICE_TIMEOUT {
                return Ok(Probe::Ready(found));
            }
            // Poll slowly, because each query spawns a process.
            wait::pause(NOTICE_TIMEOUT / 16);
            Ok(Probe::NotYet("nothing is listed".into()))
        });
        Ok(found?)
    }
}
