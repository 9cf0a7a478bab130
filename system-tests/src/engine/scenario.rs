//! A named scenario, as the runner lists it.

use anyhow::ensure;

use super::TestContext;
use crate::cluster::RULE_CHECK;

/// A scenario. It passes if `play` returns `Ok`.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The scenario's name on the command line.
    pub name: &'static str,
    /// A one-sentence description.
    pub shows: &'static str,
    /// Whether the scenario runs by default.
    pub tier: Tier,
    /// The steps and checks.
    pub play: fn(&TestContext) -> anyhow::Result<()>,
}

/// When a scenario runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The scenario runs by default.
    Default,
    /// The scenario runs only when selected by name or with `--all`.
    Long,
}

impl Scenario {
    /// Runs the scenario, and fails if any of its fault injection rules never matched a filesystem call.
    pub(crate) fn run(&self, context: &TestContext) -> anyhow::Result<()> {
        (self.play)(context)?;
        // Fail if any fault rule never fired. When the scenario's cluster was dropped, it recorded each such rule as
        // a failed step whose name starts with `RULE_CHECK`.
        let mut failed = context.recorder.failed_steps();
        failed.retain(|step| step.starts_with(RULE_CHECK));
        ensure!(failed.is_empty(), "{}", failed.join("\n"));
        Ok(())
    }
}
