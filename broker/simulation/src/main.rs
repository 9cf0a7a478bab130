//! Runs whole clusters of the real broker in one process, from one seed. See this crate's README.md.

#![allow(clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "this is a test")]

mod c_library;
mod check;
mod clients;
mod network;
mod os;
mod plan;
mod programs;
mod random;
mod run;
mod search;
mod tests;
mod trace;
mod world;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Parser, Subcommand as _};
use tracing::Level;

use check::Kind;
use plan::Plan;

/// Simulates clusters of the real broker. A PLAN is a seed, or a file from `plan` or `shrink`.
#[derive(Parser)]
#[command(name = "ci/simulate", bin_name = "ci/simulate")]
enum Command {
    /// Run many seeds.
    Search(search::Search),
    /// Run one plan, and print the logs of all nodes in order.
    Replay {
        plan: String,
        #[arg(long, default_value = "info")]
        log_level: Level,
    },
    /// Make a failing plan smaller, and save it.
    Shrink {
        plan: String,
        /// The rule that it must still break. The default is the first.
        #[arg(long)]
        kind: Option<Kind>,
        /// The most runs to try.
        #[arg(long, default_value_t = 100)]
        attempts: usize,
    },
    /// Print a plan as JSON.
    Plan { plan: String },
    /// Fail if a seed or plan in ci/known-failures.txt passes.
    Recheck,
    /// Run the plan on standard input in this process.
    #[command(hide = true)]
    Run {
        #[arg(long)]
        log_level: Option<Level>,
        #[arg(long)]
        cpu: Option<usize>,
    },
}

fn main() -> ExitCode {
    if !std::env::args().nth(1).is_some_and(|word| word == "help" || Command::has_subcommand(&word)) {
        return tests::run();
    }
    match execute(Command::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Search(search) => search.run(),
        Command::Replay { plan, log_level } => {
            let outcome = run::in_child(&load(&plan)?, Some(log_level), None)?;
            outcome.findings.iter().for_each(|finding| println!("{finding}"));
            let (seconds, settled) = (outcome.simulated_ms / 1000, outcome.settled_percent);
            println!("{seconds} simulated seconds, {settled}% settled, trace {:016x}", outcome.trace);
            anyhow::ensure!(outcome.findings.is_empty(), "the run fails");
            Ok(())
        }
        Command::Shrink { plan, kind, attempts } => shrink(load(&plan)?, kind, attempts),
        Command::Plan { plan } => {
            println!("{}", load(&plan)?.to_text());
            Ok(())
        }
        Command::Recheck => search::known_failures().into_iter().try_for_each(|plan| {
            let outcome = run::in_child(&load(&plan)?, None, None)?;
            anyhow::ensure!(
                !outcome.findings.is_empty(),
                "{plan} passes: delete its line from ci/known-failures.txt"
            );
            Ok(())
        }),
        Command::Run { log_level, cpu } => {
            run::here(serde_json::from_reader(std::io::stdin())?, log_level, cpu)
        }
    }
}

fn load(plan: &str) -> anyhow::Result<Plan> {
    if let Ok(seed) = plan.parse() {
        return Ok(Plan::generate(seed));
    }
    let text = std::fs::read_to_string(plan)
        .with_context(|| format!("{plan} is neither a seed nor a readable file"))?;
    serde_json::from_str(&text).with_context(|| format!("{plan} is not a plan"))
}

fn shrink(plan: Plan, kind: Option<Kind>, attempts: usize) -> anyhow::Result<()> {
    let find = |plan: &Plan, kind: Option<Kind>| {
        run::in_child(plan, None, None)
            .ok()?
            .findings
            .into_iter()
            .find(|finding| kind.is_none_or(|kind| finding.kind == kind))
    };
    let mut finding = find(&plan, kind).context("the plan does not fail in that way")?;
    let (kind, steps) = (finding.kind, plan.steps.len());
    let plan = plan::shrink(plan, attempts, |candidate| {
        find(candidate, Some(kind)).map(|found| finding = found).is_some()
    });
    let path = format!("target/simulation/{}.json", plan.seed);
    std::fs::create_dir_all("target/simulation")?;
    std::fs::write(&path, plan.to_text()).with_context(|| format!("writing {path}"))?;
    println!(
        "{finding}\n{} of {steps} steps are left. To replay them: ci/simulate replay {path}",
        plan.steps.len()
    );
    Ok(())
}
