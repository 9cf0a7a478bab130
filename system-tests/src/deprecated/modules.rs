//! The former paths of the modules that have moved.

/// The former path of [`crate::cluster::backend`].
#[deprecated(note = "moved to `cluster::backend`")]
pub mod backend {
    pub use crate::cluster::backend::*;
}

/// The former path of [`crate::clients::operator`].
#[deprecated(note = "moved to `clients::operator`")]
pub mod operator {
    pub use crate::clients::operator::*;
}

/// The former path of [`crate::cluster::target::sabotage`].
#[deprecated(note = "moved to `cluster::target::sabotage`")]
pub mod sabotage {
    pub use crate::cluster::target::sabotage::*;
}

/// The former path of [`crate::cluster::target`].
#[deprecated(note = "moved to `cluster::target`")]
pub mod target {
    pub use crate::cluster::target::*;
}

/// The former path of [`crate::report::view`].
#[deprecated(note = "moved to `report::view`")]
pub mod view {
    pub use crate::report::view::*;
}

/// The former path of [`crate::clients::workload`].
#[deprecated(note = "moved to `clients::workload`")]
pub mod workload {
    pub use crate::clients::workload::*;
}

/// The former path of [`crate::engine`] and [`crate::scenarios`].
#[deprecated(note = "split into `engine` and `scenarios`")]
pub mod scenario {
    pub use crate::deprecated::orders::{ORDERS, Orders};
    pub use crate::engine::{Options, Scenario, Suite, TestContext, Tier};
    pub use crate::scenarios::{ALL, find};

    /// The former name of [`TestContext`].
    #[deprecated(note = "renamed to `TestContext`")]
    pub type Stage = TestContext;
}

/// The `steps.json` format.
#[deprecated(note = "replaced by scenario files, which `testbed::TestBed` runs")]
pub mod step {
    pub use crate::deprecated::random_steps::Steps;
    pub use crate::plan::{Place, Script, Step, flood, flooding};
}
