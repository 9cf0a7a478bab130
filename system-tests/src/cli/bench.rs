//! `system-tests bench`

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;

use super::TargetName;
use super::run::cast;
use crate::bench::{self, GroupPlan, Plan, Solo};
use crate::cluster::{MIB, RunFolder};
use crate::view::View;

/// Measures brokers side by side. The data is in $TMPDIR: name a tmpfs there, or the disk is measured too.
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The brokers to compare.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "plimsoll,apache-kafka")]
    #[arg(default_value_if("saturated", "true", "plimsoll"))]
    target: Vec<TargetName>,
    /// Nodes of each cluster; every partition is on all of them.
    #[arg(long, default_value_t = 1)]
    nodes: u8,
    /// The number of interleaved rounds per broker.
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// MiB that each client writes and reads in a round.
    #[arg(long, default_value_t = 512)]
    round_mib: u64,
    /// MiB that are written before the first round.
    #[arg(long, default_value_t = 2048)]
    warm_up_mib: u64,
    /// The size of a record.
    #[arg(long, default_value_t = 1000)]
    record_bytes: usize,
    /// Benchmark this many consumer groups instead: each has five members, and together they commit 10,000
    /// offsets a second.
    #[arg(long, group = "solo", conflicts_with = "nodes")]
    groups: Option<usize>,
    /// Measure instead how long a producer waits when its leader's disk fills, when it shuts down and when it
    /// is killed: on three nodes with default timeouts.
    #[arg(long, group = "solo", conflicts_with = "nodes")]
    failover: bool,
    /// Benchmark creation, idle cost and restart of this many partitions on three nodes instead.
    #[arg(long, group = "solo", conflicts_with = "nodes", value_parser = clap::value_parser!(u32).range(1..))]
    partitions: Option<u32>,
    /// Compare consuming from a saturated log directory with consuming from a healthy one instead. The default
    /// target is then Plimsoll alone.
    #[arg(long, group = "solo", conflicts_with = "nodes")]
    saturated: bool,
    /// Write the figures into this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Write them as bars into this HTML file.
    #[arg(long)]
    html: Option<PathBuf>,
}

impl Arguments {
    /// Measures and prints.
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        let view = View::new();
        let casts = self.target.iter().map(|name| cast(*name, &view)).collect::<anyhow::Result<Vec<_>>>()?;
        let plan = Plan {
            nodes: self.nodes,
            rounds: self.rounds,
            round_bytes: self.round_mib * MIB,
            warm_up_bytes: self.warm_up_mib * MIB,
            record_bytes: self.record_bytes,
        };
        let folder = RunFolder::create().context("creating the run's directory")?;
        let say = |line: &str| view.say(line);
        let groups = self.groups.map(|groups| Solo::Groups(GroupPlan::new(groups)));
        let solo =
            groups.or(self.partitions.map(Solo::Partitions)).or(self.failover.then_some(Solo::Failover));
        let figures = match solo {
            Some(solo) => bench::run_solo(folder.path(), &casts, (solo, self.rounds), say)?,
            None if self.saturated => bench::run_saturated(folder.path(), &casts, plan, say)?,
            None => bench::run(folder.path(), &casts, plan, say)?,
        };
        println!("{}", bench::table(&figures));
        let write = |path: &PathBuf, text: String| {
            std::fs::write(path, text).with_context(|| format!("writing {}", path.display()))
        };
        if let Some(path) = &self.json {
            write(path, serde_json::to_string_pretty(&figures)?)?;
        }
        if let Some(path) = &self.html {
            write(path, bench::page(&figures))?;
        }
        Ok(true)
    }
}
