//! `plimsoll log-dirs --advise`: ways to free space in full or nearly full directories, with their commands.

mod commands;
mod groups;
mod holders;
mod output;
mod snapshot;

use admin::terminal::is_interactive;
use metadata::pressure::Level;

use super::connection::Connection;
use crate::api::broker::log_dirs::{Directory, LogDirsReportRequest};
use crate::pressure::report::PressureReport;
pub(super) use commands::{Invocation, Style};
use output::DirectoryAdvice;
pub(super) use output::{BrokerAdvice, Suggestion, heading};

/// On a broker without disk watermarks, a directory counts as nearly full if less than `1 / SCARCE` of it is free.
const SCARCE: u64 = 10;

/// Collects suggestions for freeing disk space on the broker, and formats them as text or JSON.
pub(super) async fn advise(client: &Connection, json: bool) -> anyhow::Result<String> {
    let advice = gather(client, is_for_script(json), &[]).await?;
    Ok(if json { serde_json::to_string_pretty(&advice)? + "\n" } else { advice.to_string() })
}

/// Whether to add `--yes` to the suggested commands. It is added for JSON output and without a terminal, because a
/// script cannot answer a confirmation prompt.
pub(super) fn is_for_script(json: bool) -> bool {
    json || !is_interactive()
}

/// Collects suggestions for freeing space in each of the broker's log directories that is or will soon be nearly
/// full. The named `topics` are considered even if they are small.
pub(super) async fn gather(
    client: &Connection,
    is_for_script: bool,
    topics: &[String],
) -> anyhow::Result<BrokerAdvice> {
    let style = Style { connection: &client.options, is_for_script };
    let report = client.call(LogDirsReportRequest::default()).await?.read()?;
    let pressure = PressureReport::request(client).await?.unwrap_or_default();
    let short: Vec<_> =
        report.directories.iter().filter(|directory| is_short(directory, &pressure)).collect();
    let mut advice = BrokerAdvice { broker: report.broker, directories: Vec::new() };
    if !short.is_empty() {
        let snapshot = snapshot::take(client, &report, &pressure, &short, topics).await?;
        for directory in short {
            let ranked = snapshot.advise(&directory.path, directory.state == "saturated");
            let measured = pressure.directories.iter().find(|measured| measured.path == directory.path);
            advice.directories.push(DirectoryAdvice::new(directory, measured, &ranked, &style));
        }
    }
    Ok(advice)
}

fn is_short(directory: &Directory, pressure: &PressureReport) -> bool {
    match pressure.directories.iter().find(|measured| measured.path == directory.path) {
        _ if directory.state != "online" => directory.state == "saturated",
        Some(measured) => measured.level > Level::Normal || measured.is_full_soon,
        None => directory.usable_bytes < directory.total_bytes / SCARCE,
    }
}
