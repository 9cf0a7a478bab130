//! Scenario files on the command line, and `system-tests check`.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;

use crate::engine::{Run, Suite};
use crate::plan::{self, Plan, Script, Start};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Scenario files in TOML, or steps.json files.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Print each as a scenario file with its defaults filled in. This converts a steps.json.
    #[arg(long)]
    print: bool,
}

impl Arguments {
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        for path in &self.files {
            let plan = read_with(path, plan::parse_strictly)?;
            if self.print {
                print!("{}", plan.to_toml()?);
                continue;
            }
            println!(
                "{} is valid: {} node(s), {} step(s)",
                path.display(),
                plan.cluster.nodes,
                plan.steps.len()
            );
            for step in &plan.steps {
                match step.start {
                    Start::At(time) => println!("  at {}: {step}", humantime::format_duration(time)),
                    Start::After(delay) if delay.is_zero() => println!("  {step}"),
                    Start::After(delay) => {
                        println!("  after {}: {step}", humantime::format_duration(delay))
                    }
                }
            }
            for expectation in &plan.expectations {
                println!("  at the end: {expectation}");
            }
        }
        Ok(true)
    }
}

/// Reads a TOML scenario file or a `steps.json`. The format is detected from the content: only JSON starts with a
/// brace.
pub(super) fn read(path: &Path) -> anyhow::Result<Plan> {
    read_with(path, plan::parse)
}

fn read_with(path: &Path, parse: fn(&str, &Path) -> anyhow::Result<Plan>) -> anyhow::Result<Plan> {
    let text = plan::read_text(path)?;
    if !text.trim_start().starts_with('{') {
        let plan = parse(&text, path)?;
        plan.check_complete().with_context(|| path.display().to_string())?;
        return Ok(plan);
    }
    Ok(Plan {
        description: format!("The steps of {}.", path.display()),
        ..Script::parse(&text, path)?.plan()
    })
}

/// Runs the scenario in `plan`, and returns whether it passed.
pub(super) fn run(suite: &mut Suite, plan: &Plan) -> anyhow::Result<bool> {
    suite.run_as(&plan.name, &plan.description, |context| Run::new(plan.clone()).run(context))
}

/// Shell-quotes a path for use in a command that is shown to the user.
pub(super) fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let text = if text.starts_with('-') { format!("./{text}") } else { text.into_owned() };
    shlex::try_quote(&text).map_or_else(|_| text.clone(), String::from)
}
