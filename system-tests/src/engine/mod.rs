//! Runs a plan on a cluster, and judges the result.
//!
//! A [`Suite`] gives each scenario a [`TestContext`]. In it, a session starts the plan's workloads and performs its
//! steps, with `actions` for the faults. At the end, `verdict` reads everything back for the checks.

mod actions;
mod context;
mod problems;
mod scenario;
mod session;
mod suite;
mod verdict;
mod workloads;

use std::path::Path;

pub(crate) use actions::Injector;
pub use context::TestContext;
pub(crate) use problems::none_of;
pub use scenario::{Scenario, Tier};
pub(crate) use session::Session;
pub(crate) use suite::{Job, Observer};
pub use suite::{Options, Suite};
pub(crate) use verdict::Tail;

use crate::cluster::{Features, Layout};
use crate::plan::{self, Plan};

/// A plan, and the cluster to start for it.
pub(crate) struct Run {
    plan: Plan,
    /// What the plan's own steps need. A caller that adds steps enables their faults here and in `features`.
    pub(crate) layout: Layout,
    pub(crate) features: Features,
}

impl Run {
    pub(crate) fn new(plan: Plan) -> Self {
        Self { layout: plan.layout(), features: plan.features(), plan }
    }

    /// Parses the text of a built-in scenario file.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        plan::parse(text, Path::new("built-in")).map(Self::new)
    }

    /// Starts the cluster, performs the plan's steps, and makes the final checks.
    pub(crate) fn run(self, context: &TestContext) -> anyhow::Result<()> {
        self.run_and(context, |_| Ok(()))
    }

    /// Like [`Self::run`], and calls `more` after the plan's steps.
    pub(crate) fn run_and(
        self,
        context: &TestContext,
        more: impl FnOnce(&mut Session<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let Self { plan, layout, features } = self;
        let mut cluster = context.cluster_with(&layout, plan.cluster.separate_controller, features)?;
        let mut session = Session::start(context, &mut cluster, &plan)?;
        plan.steps.iter().try_for_each(|step| session.run_step(step))?;
        more(&mut session)?;
        session.finish()
    }
}
