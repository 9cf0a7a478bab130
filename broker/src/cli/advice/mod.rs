//! `plimsoll log-dirs --advise`: ways to free space in full or nearly full directories, with their commands.

mod commands;
mod groups;
mod holders;
mod output;
mod snapshot;

use super::connection::Connection;
use metadata::pressure::Level;

use crate::api::broker::log_dirs::{Directory, LogDirsReportRequest};
use crate::pressure::report::PressureReport;
use output::{BrokerAdvice, DirectoryAdvice};

/// For a broker without watermarks, a directory with less free space than this part of it is nearly full.
const SCARCE: u64 = 10;

/// The advice for every directory of the broker that is short of space or will be soon.
pub(super) async fn advise(client: &Connection, address: &str, json: bool) -> anyhow::Result<String> {
    let report = client.call(LogDirsReportRequest::default()).await?.read()?;
    let pressure = PressureReport::request(client).await?.unwrap_or_default();
    let short: Vec<_> =
        report.directories.iter().filter(|directory| is_short(directory, &pressure)).collect();
    let mut advice = BrokerAdvice { broker: report.broker, directories: Vec::new() };
    if !short.is_empty() {
        let snapshot = snapshot::take(client, &report, &pressure, &short).await?;
        for directory in short {
            let ranked = snapshot.advise(&directory.path, directory.state == "saturated");
            let measured = pressure.directories.iter().find(|measured| measured.path == directory.path);
            advice.directories.push(DirectoryAdvice::new(directory, measured, &ranked, address));
        }
    }
    Ok(if json { serde_json::to_string_pretty(&advice)? + "\n" } else { advice.to_string() })
}

fn is_short(directory: &Directory, pressure: &PressureReport) -> bool {
    match pressure.directories.iter().find(|measured| measured.path == directory.path) {
        _ if directory.state != "online" => directory.state == "saturated",
        Some(measured) => measured.level > Level::Normal || measured.is_full_soon,
        None => directory.usable_bytes < directory.total_bytes / SCARCE,
    }
}
