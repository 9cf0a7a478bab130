//! Compares the output of a user's application with its input.

mod expectation;
mod findings;
mod ledger;
mod reading;
mod selector;
#[cfg(test)]
mod tests;

pub(crate) use expectation::{Delivery, Expectation};
pub(crate) use ledger::{Counts, Ledger};
pub(crate) use reading::{FinalReading, Reading};
pub(crate) use selector::Selector;

use crate::clients::{Offsets, Record};
