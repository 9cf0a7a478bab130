//! Soak testing: generates random clusters and faults from a seed, and minimizes the sequence of steps when a run
//! fails.

mod coverage;
mod draw;
mod events;
mod feature;
mod harm;
mod known;
mod schedule;
mod setup;
mod space;

#[cfg(test)]
mod tests;

pub(crate) use coverage::Coverage;
pub(crate) use draw::{Draw, EVENTS};
pub(crate) use feature::Feature;
pub(crate) use known::{KnownFailure, Selection};
pub(crate) use schedule::schedule;

use crate::cluster::MIB;
use crate::scenario::TestContext;
use crate::session;
use crate::step::{Script, Step, Steps};

pub use crate::deprecated::soak::*;

/// The number of steps of a [`script`].
const STEPS: usize = 15;

/// Generates a random script from `seed`, using only faults that the `steps.json` format supports.
#[must_use]
pub fn script(seed: u64) -> Script {
    let links = rustix::process::geteuid().is_root();
    let mut script = Script { nodes: 3, directories: 2, directory_bytes: 96 * MIB, links, steps: Vec::new() };
    script.steps = Steps::new(seed, &script.layout()).take(STEPS).collect();
    script
}

/// Runs the steps on a cluster under load, heals it, and checks that it recovers with every record.
///
/// # Errors
/// When a step fails, the cluster does not recover or a client saw an anomaly.
pub fn run(context: &TestContext, script: &Script) -> anyhow::Result<()> {
    script.validate()?;
    session::run(context, &script.plan())
}

/// Minimizes a failing sequence of steps. Removes progressively smaller chunks, keeping each removal after which the
/// sequence still fails, until no single step can be removed.
///
/// # Errors
/// When `fails`, which runs a sequence and returns whether it failed, returns an error.
pub fn shorten(
    steps: Vec<Step>,
    fails: impl FnMut(&[Step]) -> anyhow::Result<bool>,
) -> anyhow::Result<Vec<Step>> {
    shrink(steps, fails)
}

/// Minimizes a failing sequence of steps. This is [`shorten`] made generic over the step type.
pub(crate) fn shrink<T: Clone>(
    mut steps: Vec<T>,
    mut fails: impl FnMut(&[T]) -> anyhow::Result<bool>,
) -> anyhow::Result<Vec<T>> {
    let mut piece = steps.len().div_ceil(2);
    while piece > 0 {
        let mut from = 0;
        while from < steps.len() {
            let mut fewer = steps.clone();
            fewer.drain(from..(from + piece).min(steps.len()));
            if fails(&fewer)? {
                steps = fewer;
            } else {
                from += piece;
            }
        }
        piece /= 2;
    }
    Ok(steps)
}
