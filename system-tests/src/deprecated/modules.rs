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
