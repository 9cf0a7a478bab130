//! Soak testing: generates random clusters and faults from a seed, and minimizes the sequence of steps when a run
//! fails.

mod coverage;
mod draw;
mod events;
mod feature;
mod harm;
mod known;
mod own;
mod schedule;
mod setup;
mod space;

#[cfg(test)]
mod tests;

pub(crate) use coverage::Coverage;
pub(crate) use draw::{Draw, EVENTS};
pub(crate) use feature::Feature;
pub(crate) use known::{KnownFailure, Selection};
pub(crate) use own::OwnScenario;
use schedule::schedule;

pub use crate::deprecated::soak::*;

/// Minimizes a failing sequence of steps. Removes progressively smaller chunks, keeping each removal after which the
/// sequence still fails, until no single step can be removed.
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
