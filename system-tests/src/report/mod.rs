//! The reports of a run.

mod folder;
mod html;
mod junit;
mod plot;
mod record;
mod recorder;

pub use folder::{read, write};
pub(crate) use html::document;
pub use record::{DiskSeries, LoadSeries, RunRecord, ScenarioRecord, Step, TestOutcome};
pub use recorder::Recorder;
pub(crate) use recorder::{Activity, Latest};

#[deprecated(note = "renamed to `TestOutcome`")]
pub use self::TestOutcome as Verdict;
