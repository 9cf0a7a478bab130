//! The check that a built-in scenario has injected its faults.

use anyhow::ensure;

use super::{Scenario, TestContext};
use crate::cluster::RULE_CHECK;

impl Scenario {
    /// Runs the scenario, and fails if one of its fault rules matched no call.
    pub(crate) fn run(&self, context: &TestContext) -> anyhow::Result<()> {
        (self.play)(context)?;
        // The cluster has been dropped, which records each fault rule that never fired as a failed step.
        let mut failed = context.recorder.failed_steps();
        failed.retain(|step| step.starts_with(RULE_CHECK));
        ensure!(failed.is_empty(), "{}", failed.join("\n"));
        Ok(())
    }
}
