//! The reports of a run.

mod applications;
mod events;
mod excerpt;
mod folder;
mod html;
mod junit;
mod record;
mod recorder;
#[cfg(test)]
mod tests;
mod throughput;
mod timeline;
pub mod view;

pub(crate) use applications::TrafficSample;
pub(crate) use events::{EventKind, EventLog, RunEvents, Subject};
pub use excerpt::tail;
pub(crate) use excerpt::terminal_text;
pub(crate) use folder::write_with_events;
pub use folder::{read, write};
pub(crate) use html::document;
pub use record::{DiskSeries, LoadSeries, RunRecord, ScenarioRecord, Step, TestOutcome};
pub use recorder::Recorder;
pub(crate) use recorder::{Activity, Latest};

pub use crate::deprecated::report::*;
