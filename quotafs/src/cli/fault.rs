//! `quotafs fault` and `quotafs events`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::{Failure, Target, inline, rule_path, show, warn};
use crate::control::Request;
use crate::fault::{self, Effect, ErrorNumber, Event, Operation, Rule, RuleStatus};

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
    /// A file, directory or glob, absolute or from the mount's root, such as topic-*/**
    #[arg(long, default_value = "**", value_name = "GLOB")]
    at: String,
    /// Inject the fault after the operation has taken effect
    #[arg(long)]
    after: bool,
    /// Further conditions, as in a file of faults, such as nth=3,program=java
    #[arg(long, value_name = "CONDITIONS")]
    only: Vec<String>,
    #[command(flatten)]
    effect: EffectArguments,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct EffectArguments {
    /// Fail with this error, such as EIO or 5
    #[arg(long, value_name = "NAME")]
    errno: Option<ErrorNumber>,
    /// Delay by this many milliseconds, or by a duration such as 1.5s
    #[arg(long, visible_alias = "delay", value_name = "MILLISECONDS", value_parser = fault::parse_milliseconds)]
    delay_ms: Option<u64>,
    /// Block until the rule is removed
    #[arg(long)]
    hang: bool,
    /// Any effect, as in a file of faults, such as lost or 'torn_bytes = 512'
    #[arg(long, value_parser = inline::effect)]
    effect: Option<Effect>,
}

impl Add {
    fn rule(self) -> Result<Rule, Failure> {
        let EffectArguments { errno, delay_ms, effect, .. } = self.effect;
        let effect =
            effect.or(errno.map(Effect::Errno)).or(delay_ms.map(Effect::DelayMs)).unwrap_or(Effect::Hang);
        let only = inline::only(&self.only.join(","))
            .map_err(|reason| Failure::Usage(format!("--only: {reason}")))?;
        let rule = Rule::new(self.name, effect).on(self.on.concat()).at(self.at).only(only);
        Ok(if self.after { rule.after() } else { rule })
    }
}

impl Fault {
    pub(super) fn run(self, control: Option<&Path>, json: bool) -> Result<(), Failure> {
        let mut target = Target::of(&self.mountpoint, control)?;
        let mut faults: Vec<RuleStatus> = target.request(&Request::ListFaults)?;

        // Build the request, and keep in `faults` only the rules that it removes, in order to warn about any of them
        // that never fired.
        let request = match self.command {
            Command::List => return show::print(json, faults.as_slice(), show::faults),
            Command::Add(add) => {
                let mut rule = add.rule()?;
                rule_path::locate(&mut rule, &target.found.mountpoint, true)?;
                warn_if_turned_off(&rule);
                faults.clear();
                Request::AddFault { rule: Box::new(rule) }
            }
            Command::Load { file } => {
                let mut rules = fault::read(&file).map_err(|error| Failure::Usage(error.to_string()))?;
                rules
                    .iter_mut()
                    .try_for_each(|rule| rule_path::locate(rule, &target.found.mountpoint, false))?;
                rules.iter().for_each(warn_if_turned_off);
                faults.retain(|status| !rules.contains(&status.rule));
                Request::ReplaceFaults { rules }
            }
            Command::Remove { name } => {
                faults.retain(|status| status.rule.name == name);
                Request::RemoveFault { name }
            }
            Command::Clear => Request::ClearFaults,
        };

        target.request::<()>(&request)?;
        warn_of_unfired(&faults);
        Ok(())
    }
}

/// Warns about a rule with probability 0, because a test passes vacuously if its fault never fires.
pub(super) fn warn_if_turned_off(rule: &crate::fault::Rule) {
    if rule.is_turned_off() {
        warn(format!("rule `{}` can never fire: `probability` is 0", rule.name));
    }
}

pub(super) fn warn_of_unfired(faults: &[RuleStatus]) {
    for RuleStatus { rule, .. } in faults.iter().filter(|status| status.hits == 0) {
        warn(format!("rule `{}` never fired (path `{}`)", rule.name, rule.path));
    }
}

/// Prints one event per line, so that the output can be streamed. Stops when the output pipe is closed.
pub(super) fn events(target: &mut Target, follow: bool, json: bool) -> Result<(), Failure> {
    let mut after = 0;
    while stdout_has_reader()? {
        let wait_ms = if follow { WAIT_MS } else { 0 };
        let events: Vec<Event> = target.request(&Request::Events { after, wait_ms })?;
        for event in events {
            let missed = event.number - after - 1;
            if missed > 0 {
                // Warn the user that the printed list of events is incomplete.
                tracing::warn!("{missed} events were dropped because they were not read fast enough");
            }
            after = event.number;
            if !stdout_has_reader()? {
                return Ok(());
            }
            show::print(json, &event, show::event)?;
        }

        if !follow {
            break;
        }
    }
    Ok(())
}

/// Returns false if standard output is a pipe whose read end is closed.
pub(super) fn stdout_has_reader() -> Result<bool, Failure> {
    let output = rustix::stdio::stdout();
    let mut watched = [PollFd::new(&output, PollFlags::empty())];
    poll(&mut watched, Some(&Timespec::default())).map_err(std::io::Error::from)?;
    let [output] = watched;
    Ok(!output.revents().contains(PollFlags::ERR))
}
