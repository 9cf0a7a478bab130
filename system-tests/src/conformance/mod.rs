//! Differential testing: the same requests go to Plimsoll and to Apache Kafka, and the responses must agree.

mod broker;
mod cluster;
mod compare;
mod finding;
mod listed;
mod recording;
mod runner;
mod script;
mod session;
mod shrink;
mod suite;
#[cfg(test)]
mod tests;
mod worker;

use std::path::{Path, PathBuf};

use anyhow::Context as _;

pub(crate) use suite::{Options, Suite};

/// The `.txt` files in a directory, sorted by name.
fn files_in(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries = directory.read_dir().with_context(|| format!("reading {}", directory.display()))?;
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    Ok(files)
}
