//! `quotafs fault` and `quotafs events`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Deserialize;

use super::{Failure, Target, show};
use crate::control::Request;
use crate::fault::{self, Effect, ErrorNumber, Event, Only, Operation, Rule, RuleStatus};

/// The long-poll time of one request for events.
const WAIT_MS: u64 = 1000;

#[derive(Debug, Args)]
pub(super) struct Fault {
    /// The mount point, or any path in it
    mountpoint: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Add a fault rule, replacing any with the same name
    Add(Box<Add>),
    /// Replace all fault rules with those of a file
    Load {
        /// A TOML file with one [[fault]] table per rule
        file: PathBuf,
    },
    /// List the fault rules and their hit counts
    List,
    /// Remove a fault rule; calls that hang on it resume
    Remove {
        /// The rule's name
        name: String,
    },
    /// Remove all fault rules
    Clear,
}

#[derive(Debug, Args)]
struct Add {
    /// A name for the rule
    name: String,
    /// The operations or groups of them, such as write,sync [default: all that can have the effect]
    #[arg(long, value_delimiter = ',', value_parser = Operation::named)]
    on: Vec<Vec<Operation>>,
    /// A glob over the paths in the mount, such as topic-*/**
    #[arg(long, default_value = "**", value_name = "GLOB")]
    at: String,
    /// Inject the fault after the operation has taken effect
    #[arg(long)]
    after: bool,
    /// Further conditions, as in a file of faults, such as 'nth = 3, program = "java"'
    #[arg(long, value_parser = only, default_value = "", hide_default_value = true)]
    only: Only,
    #[command(flatten)]
    effect: EffectArguments,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct EffectArguments {
    /// Fail with this error, such as EIO
    #[arg(long, value_name = "NAME")]
    errno: Option<ErrorNumber>,
    /// Delay by this many milliseconds
    #[arg(long, value_name = "MILLISECONDS")]
    delay_ms: Option<u64>,
    /// Block until the rule is removed
    #[arg(long)]
    hang: bool,
    /// Any effect, as in a file of faults, such as lost or 'torn_bytes = 512'
    #[arg(long, value_parser = effect)]
    effect: Option<Effect>,
}

/// Parses the content of a fault file's `only` table.
fn only(text: &str) -> Result<Only, String> {
    toml::from_str(&format!("only = {{ {text} }}"))
        .map(|Written { only, .. }| only.unwrap_or_default())
        .map_err(reason)
}

fn effect(text: &str) -> Result<Effect, String> {
    let value = if text.contains('=') { format!("{{ {text} }}") } else { format!("\"{text}\"") };
    let written: Written = toml::from_str(&format!("effect = {value}")).map_err(reason)?;
    written.effect.ok_or_else(|| "no effect was given".to_owned())
}

fn reason(error: toml::de::Error) -> String {
    error.message().to_owned()
}

/// The parts of a rule that can be written on the command line.
#[derive(Deserialize)]
struct Written {
    only: Option<Only>,
    effect: Option<Effect>,
}

impl Add {
    fn rule(self) -> Rule {
        let EffectArguments { errno, delay_ms, effect, .. } = self.effect;
        let effect =
            effect.or(errno.map(Effect::Errno)).or(delay_ms.map(Effect::DelayMs)).unwrap_or(Effect::Hang);
        let rule = Rule::new(self.name, effect).on(self.on.concat()).at(self.at).only(self.only);
        if self.after { rule.after() } else { rule }
    }
}

impl Fault {
    pub(super) fn run(self, control: Option<&Path>, json: bool) -> Result<(), Failure> {
        let mut target = Target::of(&self.mountpoint, control)?;
        match self.command {
            Command::Add(add) => target.ask(&Request::AddFault { rule: Box::new(add.rule()) }),
            Command::Load { file } => {
                let rules = fault::read(&file).map_err(|error| Failure::Usage(error.to_string()))?;
                target.ask(&Request::ReplaceFaults { rules })
            }
            Command::Remove { name } => target.ask(&Request::RemoveFault { name }),
            Command::Clear => target.ask(&Request::ClearFaults),
            Command::List => {
                let faults: Vec<RuleStatus> = target.ask(&Request::ListFaults)?;
                show::answer(json, faults.as_slice(), show::faults)
            }
        }
    }
}

/// One JSON object a line, so that a reader need not wait for the end. Ends when nobody reads any more.
pub(super) fn events(target: &mut Target, follow: bool, json: bool) -> Result<(), Failure> {
    let mut after = 0;
    while is_read()? {
        let wait_ms = if follow { WAIT_MS } else { 0 };
        let events: Vec<Event> = target.ask(&Request::Events { after, wait_ms })?;
        for event in events {
            let missed = event.number - after - 1;
            if missed > 0 {
                // The reader must know that the list is incomplete.
                tracing::warn!("{missed} events were dropped because they were not read fast enough");
            }
            after = event.number;
            if !is_read()? {
                return Ok(());
            }
            show::answer(json, &event, show::event)?;
        }
        if !follow {
            break;
        }
    }
    Ok(())
}

/// Whether somebody is left at the other end of the output, if it is a pipe.
fn is_read() -> Result<bool, Failure> {
    let output = rustix::stdio::stdout();
    let mut watched = [PollFd::new(&output, PollFlags::empty())];
    poll(&mut watched, Some(&Timespec::default())).map_err(std::io::Error::from)?;
    let [output] = watched;
    Ok(!output.revents().contains(PollFlags::ERR))
}
