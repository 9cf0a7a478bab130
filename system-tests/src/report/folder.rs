//! Reads and writes the files in the `--report` directory.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context as _, ensure};

use super::events::{self, EventsFile, RunEvents};
use super::record::RunRecord;
use super::{html, junit};

const RECORD: &str = "run.json";
const EVENTS: &str = "events.json";

/// Writes a run's JSON, HTML and JUnit reports. The HTML includes the outages and faults in the directory's
/// existing `events.json`.
///
/// # Errors
/// When a file cannot be written, or `events.json` is invalid.
pub fn write(directory: &Path, run: &RunRecord) -> anyhow::Result<()> {
    write_with_events(directory, run, &read_events(directory, run)?)
}

/// Writes every file of the report.
pub(crate) fn write_with_events(directory: &Path, run: &RunRecord, events: &RunEvents) -> anyhow::Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    for (name, content) in [
        (RECORD, serde_json::to_string(run)?),
        (EVENTS, serde_json::to_string(&EventsFile::new(run, events))?),
        ("report.html", html::page(run, events)),
        ("junit.xml", junit::document(run)),
    ] {
        let path = directory.join(name);
        fs::write(&path, content).with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

/// Reads the `run.json` written by [`write()`].
///
/// # Errors
/// When the file cannot be read, or is not a run record in a format that this release understands.
pub fn read(directory: &Path) -> anyhow::Result<RunRecord> {
    let path = directory.join(RECORD);
    let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is not a run record", path.display()))
}

/// Reads the events of `run` from `events.json`. Returns no events if the file is missing, as in reports from
/// earlier releases.
fn read_events(directory: &Path, run: &RunRecord) -> anyhow::Result<RunEvents> {
    let path = directory.join(EVENTS);
    let text = match fs::read_to_string(&path) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(RunEvents::default());
        }
        result => result.with_context(|| format!("reading {}", path.display()))?,
    };

    let file: EventsFile =
        serde_json::from_str(&text).with_context(|| format!("{} is not a list of events", path.display()))?;
    ensure!(
        (1..=events::VERSION).contains(&file.version),
        "{} has version {}, and this release reads versions 1 to {}",
        path.display(),
        file.version,
        events::VERSION
    );
    Ok(if file.started_at_ms == run.started_at_ms { file.scenarios } else { RunEvents::default() })
}
