//! The offline check of a log directory.

use std::io::{Error, ErrorKind};
use std::path::Path;

use super::directory_kind::{Content, DirectoryKind};
use crate::directory::{checkpoint, clean_stop};
use crate::log::offline::{CheckReport, Finding, check_partition};
use crate::log::{LastStop, io};
use crate::{FileError, MetaProperties};

/// Verifies a log directory, or one partition directory, without changing anything, and adds to `report`.
///
/// # Errors
/// When `path` cannot be read, or is neither a log directory nor a partition directory.
pub fn check(path: &Path, report: &mut CheckReport) -> Result<(), FileError> {
    let path = &path.canonicalize().map_err(FileError::of("open", path))?;
    let mut names = io::list(path)?;
    names.sort();
    let is_partition = names.iter().any(|name| name == "partition.metadata" || name.ends_with(".timeindex"));
    let directory = path.parent().filter(|_| is_partition).unwrap_or(path);
    let mut checkpointed = checkpoint::read_with(directory, |path, reason| {
        report.damage.push(Finding::new(path, format!("{reason}; the broker rebuilds this file")));
    })?;

    let dirs = if is_partition { vec![path.clone()] } else { names.iter().map(|it| path.join(it)).collect() };
    let clean = clean_stop::is_marked(directory);
    let partitions_before = report.partitions;
    for dir in
        dirs.into_iter().filter(|it| it.is_dir() && Content::of(it).ok().is_none_or(|it| it == Content::Log))
    {
        let offsets = match DirectoryKind::of(&dir) {
            DirectoryKind::Log(partition) | DirectoryKind::Future(partition) => {
                checkpointed.remove(&partition)
            }
            _ if is_partition => None,
            _ => continue,
        };
        let last_stop = LastStop { clean, offsets: offsets.unwrap_or_default() };
        if let Err(error) = check_partition(&dir, last_stop, report) {
            report.damage.push(Finding::new(error.path, error.source));
        }
    }

    if is_partition {
        return Ok(());
    }
    for (partition, offsets) in checkpointed.into_iter().filter(|(_, it)| !it.used().is_empty()) {
        let mut finding =
            Finding::new(path.join(partition.to_string()), "the partition's directory is missing");
        finding.offsets = Some(offsets.used());
        report.damage.push(finding);
    }
    check_identity(path, report.partitions > partitions_before, report)
}

fn check_identity(path: &Path, has_partitions: bool, report: &mut CheckReport) -> Result<(), FileError> {
    let file = path.join("meta.properties");
    match MetaProperties::read(path) {
        Ok(Some(_)) => {}
        Ok(None) if has_partitions => report.damage.push(Finding::new(file, "the file is missing")),
        Ok(None) => {
            let reason = "it has neither meta.properties nor partitions, so it is not a log directory";
            return Err(FileError::of("check", path)(Error::new(ErrorKind::InvalidInput, reason)));
        }
        Err(error) => report.damage.push(Finding::new(file, error)),
    }
    Ok(())
}
