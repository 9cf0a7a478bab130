//! Public items that were renamed, moved or replaced after a release. The inline modules here are re-exported by the
//! modules of the same name.
//!
//! Renamed types are kept as type aliases where possible, because rustc gives no deprecation warning for a re-export.
//! A re-export is used only where an alias would break callers.

mod context;
pub(crate) mod modules;
mod orders;
mod random_steps;
mod steps_json;

use std::time::Duration;

pub(crate) use steps_json::save_steps;

use crate::cluster::Disk;
use crate::engine::{Scenario, Suite, TestContext};

impl Disk {
    /// The former name of [`repair`](Self::repair).
    ///
    /// # Errors
    /// The same errors as `repair`.
    #[deprecated(note = "renamed to `repair`")]
    pub fn mend(&self) -> anyhow::Result<()> {
        self.repair()
    }
}

impl TestContext {
    /// The former name of [`timeout`](Self::timeout).
    #[deprecated(note = "renamed to `timeout`")]
    #[must_use]
    pub const fn patience(&self) -> Duration {
        self.timeout()
    }
}

impl Suite {
    /// The former name of [`run`](Self::run).
    #[deprecated(note = "renamed to `run`")]
    pub fn play(&mut self, scenario: &Scenario) -> anyhow::Result<bool> {
        self.run(scenario)
    }

    /// The former name of [`run_as`](Self::run_as).
    #[deprecated(note = "renamed to `run_as`")]
    pub fn play_as(
        &mut self,
        name: &str,
        shows: &str,
        play: impl FnOnce(&TestContext) -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        self.run_as(name, shows, play)
    }
}

pub(crate) mod backend {
    // Use a re-export, because a type alias cannot be used as a tuple constructor or pattern.
    #[deprecated(note = "renamed to `Skip`")]
    pub use crate::cluster::backend::Skip as Unable;
}

pub(crate) mod report {
    // Use a re-export, because enum variants cannot be imported through a type alias.
    #[deprecated(note = "renamed to `TestOutcome`")]
    pub use crate::report::TestOutcome as Verdict;
}

pub(crate) mod chaos {
    pub use super::steps_json::run_console as run;
}

pub(crate) mod soak {
    pub use super::steps_json::{run, script, shorten};
    use crate::engine::TestContext;
    use crate::plan::Script;

    /// The former name of [`run`].
    #[deprecated(note = "renamed to `run`")]
    pub fn play(context: &TestContext, script: &Script) -> anyhow::Result<()> {
        run(context, script)
    }
}

pub(crate) mod target {
    use crate::cluster::target::ClusterSpec;

    /// The former name of [`ClusterSpec`].
    #[deprecated(note = "renamed to `ClusterSpec`")]
    pub type Cast = ClusterSpec;
}

pub(crate) mod wait {
    use std::time::Duration;

    use crate::wait::TIMEOUT;

    /// The former name of [`TIMEOUT`].
    #[deprecated(note = "renamed to `TIMEOUT`")]
    pub const PATIENCE: Duration = TIMEOUT;
}
