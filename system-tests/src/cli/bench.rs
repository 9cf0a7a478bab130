//! `system-tests bench`

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};

use super::TargetName;
use super::run::cast;
use crate::bench::{self, GroupPlan, Plan, Selection, Solo, Stored};
use crate::cluster::{MIB, RunFolder};
use crate::report::view::View;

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
    /// The workloads to measure.
    #[arg(long, value_delimiter = ',', value_parser = row_names(), default_values = bench::DEFAULT_ROWS)]
    #[arg(conflicts_with = "solo")]
    rows: Vec<String>,
    /// A directory on a real disk, for the rows that need one.
    #[arg(long, default_value = Selection::DISK)]
    disk: PathBuf,
    /// The duration of each latency measurement.
    #[arg(long, default_value = "5s", value_parser = humantime::parse_duration)]
    latency_time: Duration,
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
    /// Draw the first target's figures relative to the second's into this SVG file.
    #[arg(long)]
    svg: Option<PathBuf>,
    /// Measure nothing, and print these files from `--json` as one Markdown table. `--svg` draws them.
    #[arg(long, value_name = "JSON", num_args = 1.., group = "solo", conflicts_with_all = ["json", "html"])]
    summarize: Vec<PathBuf>,
}

fn row_names() -> PossibleValuesParser {
    let rows = bench::ROWS.iter().map(|row| PossibleValue::new(row.name).help(row.description));
    let all = PossibleValue::new(bench::ALL).help("Every row but single-records");
    PossibleValuesParser::new(rows.chain([all]))
}

fn write(path: &Path, text: String) -> anyhow::Result<()> {
    std::fs::write(path, text).with_context(|| format!("writing {}", path.display()))
}

impl Arguments {
    /// Runs the selected benchmarks and prints the results.
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        if !self.summarize.is_empty() {
            return self.summarize();
        }
        if cfg!(debug_assertions) {
            eprintln!(
                "warning: this is an unoptimized build, so its figures say nothing about speed; \
                 use `cargo run --release -- bench`"
            );
        }
        let view = View::new();
        let specs = self.target.iter().map(|name| cast(*name, &view)).collect::<anyhow::Result<Vec<_>>>()?;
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
            Some(solo) => bench::run_solo(folder.path(), &specs, (solo, self.rounds), say)?,
            None if self.saturated => bench::run_saturated(folder.path(), &specs, plan, say)?,
            None => {
                let selection = Selection {
                    disk: self.disk.clone(),
                    latency_time: self.latency_time,
                    ..Selection::of(&self.rows)
                };
                bench::run_rows(folder.path(), &specs, plan, &selection, say)?
            }
        };
        println!("{}", bench::table(&figures));
        let nodes = solo.is_none().then_some(self.nodes);
        let stored: Vec<_> = figures.iter().map(|figure| Stored::new(figure, nodes)).collect();
        if let Some(path) = &self.json {
            write(path, serde_json::to_string_pretty(&stored)?)?;
        }
        if let Some(path) = &self.svg {
            write(path, bench::chart(&stored))?;
        }
        if let Some(path) = &self.html {
            write(path, bench::page(&figures))?;
        }
        Ok(true)
    }

    fn summarize(&self) -> anyhow::Result<bool> {
        let mut stored = Vec::new();
        for path in &self.summarize {
            let read = || anyhow::Ok(serde_json::from_slice::<Vec<Stored>>(&std::fs::read(path)?)?);
            stored.extend(read().with_context(|| format!("reading {}", path.display()))?);
        }
        print!("{}", bench::markdown(&stored));
        if let Some(path) = &self.svg {
            write(path, bench::chart(&stored))?;
        }
        Ok(true)
    }
}
