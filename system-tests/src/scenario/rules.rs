//! Checks that every fault injection rule set by a built-in scenario actually fired.

use anyhow::ensure;

use super::{Scenario, TestContext};
use crate::cluster::RULE_CHECK;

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
