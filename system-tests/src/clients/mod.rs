//! The clients that a scenario runs against a cluster, and what they record for the checks.

mod feeder;
mod input;
pub mod operator;
mod record;
pub mod workload;

pub(crate) use feeder::Feeder;
pub(crate) use input::Input;
pub(crate) use record::Offsets;
pub use record::Record;
