//! `plimsoll check`

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use storage::log::offline::{CheckReport, Finding};
use wire::ids::QUORUM_DIRECTORY;

use super::log_dirs::bytes;
use crate::config::{self, BrokerConfig, log_dirs, metadata_dir};

#[derive(Debug, Args)]
pub(super) struct Check {
    /// Log directories, or single partition directories.
    #[arg(required_unless_present = "config", value_name = "DIRECTORY")]
    directories: Vec<PathBuf>,
    /// Check the directories that this server.properties names.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl Check {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let mut report = CheckReport::default();
        for directory in self.all_directories()? {
            if let Err(error) = storage::check(&directory, &mut report) {
                report.damage.push(Finding::new(error.path, error.source));
            }
            let problems = metadata::quorum::verify(&directory.join(QUORUM_DIRECTORY));
            report.damage.extend(problems.into_iter().map(|it| Finding::new(it.file, it.description)));
        }
        let mut out = std::io::stdout().lock();
        let printed =
            if self.json { writeln!(out, "{:#}", to_json(&report)) } else { print(&mut out, &report) };
        printed.or_else(
            |error| if error.kind() == std::io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) },
        )?;
        anyhow::ensure!(report.damage.is_empty(), "the check failed");
        Ok(())
    }

    fn all_directories(&self) -> anyhow::Result<Vec<PathBuf>> {
        let mut directories = self.directories.clone();
        if let Some(path) = &self.config {
            let config = BrokerConfig::read(&config::load(path, &[])?)?;
            if config.process_roles != ["controller"] {
                directories.extend(log_dirs(&config));
            }
            if config.process_roles != ["broker"] {
                directories.push(metadata_dir(&config));
            }
        }
        directories.sort();
        directories.dedup();
        Ok(directories)
    }
}

fn to_json(report: &CheckReport) -> Value {
    let finding = |it: &Finding| {
        let offsets = it.offsets.as_ref().map(|offsets| [offsets.start.0, offsets.end.0 - 1]);
        json!({"file": it.path.to_string_lossy(), "position": it.position, "offsets": offsets, "reason": it.reason})
    };
    let [damage, notes] =
        [&report.damage, &report.notes].map(|all| all.iter().map(finding).collect::<Value>());
    json!({"partitions": report.partitions, "bytes": report.bytes, "damage": damage, "notes": notes})
}

fn print(out: &mut impl Write, report: &CheckReport) -> std::io::Result<()> {
    for (label, findings) in [("note", &report.notes), ("error", &report.damage)] {
        for finding in findings {
            write!(out, "{label}: {}", finding.path.display())?;
            if let Some(position) = finding.position {
                write!(out, " at byte {position}")?;
            }
            if let Some(offsets) = &finding.offsets {
                write!(out, ": offsets {} to {} are damaged", offsets.start, offsets.end.plus(-1))?;
            }
            writeln!(out, ": {}", finding.reason)?;
        }
    }
    let partitions = report.partitions;
    let size = bytes(report.bytes);
    let errors = report.damage.len();
    writeln!(out, "partitions checked: {partitions} ({size}), errors: {errors}")
}
