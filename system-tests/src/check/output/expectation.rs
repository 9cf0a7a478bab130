//! The delivery guarantees that the application under test must provide between its input and output topics.

use std::fmt;

use super::Selector;

#[derive(Clone, Debug)]
pub(crate) struct Expectation {
    pub(crate) input: String,
    pub(crate) output: String,
    /// The consumer group whose commits show how much of the input is processed.
    pub(crate) group: Option<String>,
    pub(crate) delivery: Delivery,
    pub(crate) input_id: Selector,
    pub(crate) output_id: Selector,
    /// Whether per-key order must be preserved from input to output. Only the first output of each input record
    /// counts.
    pub(crate) ordered: bool,
    /// Whether the output may have records that match no input.
    pub(crate) allow_unmatched: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    AtLeastOnce,
    ExactlyOnce,
}

impl Delivery {
    /// The guarantee's name in scenario files.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::AtLeastOnce => "at-least-once",
            Self::ExactlyOnce => "exactly-once",
        }
    }
}

impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let delivery = self.delivery.name().replace('-', " ");
        let order = if self.ordered { ", in order by key" } else { "" };
        write!(f, "every record of {} is in {} {delivery}{order}", self.input, self.output)
    }
}
