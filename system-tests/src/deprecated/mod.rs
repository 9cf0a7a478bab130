//! Deprecated aliases for public items that were renamed after a release. Each submodule here is re-exported by the
//! crate's top-level module of the same name.
//!
//! Renamed types are kept as type aliases where possible, because rustc gives no deprecation warning for a re-export.
//! A re-export is used only where an alias would break callers.

pub(crate) mod modules;

use std::time::Duration;

use crate::cluster::Disk;
use crate::scenario::{Scenario, Suite, TestContext};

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

pub(crate) mod scenario {
    use crate::scenario::TestContext;

    /// The former name of [`TestContext`].
    #[deprecated(note = "renamed to `TestContext`")]
    pub type Stage = TestContext;
}

pub(crate) mod soak {
    use crate::scenario::TestContext;
    use crate::soak::run;
    use crate::step::Script;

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
