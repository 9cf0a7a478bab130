//! The directory that `--report` names.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

use super::record::RunRecord;
use super::{html, junit};

const RECORD: &str = "run.json";

/// Writes the record, the page and the XML of a run.
///
/// # Errors
/// When a file cannot be written.
pub fn write(folder: &Path, run: &RunRecord) -> anyhow::Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    for (name, content) in [
        (RECORD, serde_json::to_string(run)?),
        ("report.html", html::page(run)),
        ("junit.xml", junit::document(run)),
    ] {
        let path = folder.join(name);
        fs::write(&path, content).with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

/// Reads the record that [`write()`] left.
///
/// # Errors
/// When there is none, or it is of another version.
pub fn read(folder: &Path) -> anyhow::Result<RunRecord> {
    let path = folder.join(RECORD);
    let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is not a run record", path.display()))
}
