//! `plimsoll log-dirs`

use std::fmt::Write as _;
use std::path::PathBuf;

use admin::client::Options;
pub(super) use admin::terminal::{bytes, quote};
use anyhow::Context as _;
use clap::Args;

use super::broker_client::BrokerClient;
use super::forecast::{self, JsonPressure};
use super::{advice, connect, damage, removal, strays};
use crate::api::broker::log_dirs::{
    Damaged, Directory, Report, Restoration, RestoreLogDirsRequest, RestoredLog,
};
use crate::api::broker::strays::StrayLog;
use crate::pressure::report::PressureReport;

/// Shows a running broker's log directories and how fast they fill, and handles deleted files.
#[derive(Debug, Args)]
#[command(mut_arg("broker", |broker| {
    broker.help("The broker to query. Of several, separated by commas, the first that responds is shown, and none is changed")
}))]
pub(super) struct LogDirs {
    /// Restore files that were deleted or replaced while the broker had them open.
    #[arg(long)]
    restore: bool,
    /// Release the space of segment files that were removed on purpose. They cannot be restored afterwards, and
    /// other replicas delete the same oldest records when this one leads.
    #[arg(long, value_name = "TOPIC-PARTITION", num_args = 1.., conflicts_with_all = ["restore", "advise", "drop_damaged", "adopt_stray", "delete_stray"])]
    confirm_removal: Vec<String>,
    /// Give up the damaged records of a partition that no replica can supply. This cannot be undone.
    #[arg(long, value_name = "TOPIC-PARTITION", conflicts_with_all = ["restore", "advise", "adopt_stray", "delete_stray"])]
    drop_damaged: Option<String>,
    /// Drop them even though a replica that may have them does not respond.
    #[arg(long, requires = "drop_damaged")]
    force: bool,
    /// List ways to free space in full or filling directories, from harmless to destructive, with their commands.
    #[arg(long, conflicts_with = "restore")]
    advise: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    strays: strays::StrayOptions,
    #[command(flatten)]
    options: Options,
}

/// A directory in the output of `--json`.
#[derive(serde::Serialize)]
struct JsonDirectory<'a> {
    #[serde(flatten)]
    directory: &'a Directory,
    #[serde(flatten)]
    pressure: Option<JsonPressure<'a>>,
}

/// The output of `--json`.
#[derive(serde::Serialize)]
struct JsonReport<'a> {
    broker: i32,
    directories: Vec<JsonDirectory<'a>>,
    damaged: &'a [Damaged],
    missing_files: &'a [PathBuf],
    strays: &'a [StrayLog],
}

impl<'a> JsonReport<'a> {
    fn new(report: &'a Report, pressure: &'a PressureReport, strays: &'a [StrayLog]) -> Self {
        let Report { broker, directories, damaged, missing_files } = report;
        let directories = directories.iter().map(|directory| {
            let pressure = pressure.directory(&directory.path);
            JsonDirectory { directory, pressure: pressure.map(JsonPressure::new) }
        });
        Self { broker: *broker, directories: directories.collect(), damaged, missing_files, strays }
    }
}

impl LogDirs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let addresses = self.options.addresses();
        let is_change = self.strays.is_requested()
            || self.restore
            || !self.confirm_removal.is_empty()
            || self.drop_damaged.is_some();
        anyhow::ensure!(
            !is_change || addresses.len() == 1,
            "this changes the files of one broker, so --broker must name only that one, not {}",
            addresses.join(",")
        );

        let admin = connect::admin(&self.options).await?;
        let client = BrokerClient::first(&admin).await?;
        let address = client.peer.address().to_owned();
        let place = || format!("sending a request to the broker at {address}");
        if self.strays.is_requested() {
            return self.strays.run(&client).await;
        }
        if self.restore {
            let response = client.call_slow(RestoreLogDirsRequest::default()).await.with_context(place)?;
            let restoration = response.read().with_context(place)?;
            if self.json {
                println!("{}", serde_json::to_string_pretty(&restoration)?);
            } else {
                print!("{}", restored(&restoration));
            }
            anyhow::ensure!(is_whole(&restoration), "not everything could be restored");
            return Ok(());
        }
        if !self.confirm_removal.is_empty() {
            return removal::confirm(&client, &self.confirm_removal, self.json).await;
        }
        if let Some(partition) = &self.drop_damaged {
            return damage::drop_damaged(&client, partition, self.force, self.json).await;
        }
        if self.advise {
            print!("{}", advice::advise(client, self.json).await.with_context(place)?);
            return Ok(());
        }
        let report = client.report().await.with_context(place)?;
        let strays = client.strays().await.with_context(place)?;
        let pressure = client.pressure().await.with_context(place)?;
        let connection = Vec::from_iter(client.connection().iter().map(|word| quote(word))).join(" ");
        if self.json {
            println!("{}", serde_json::to_string_pretty(&JsonReport::new(&report, &pressure, &strays))?);
        } else {
            print!("{}{}", described(&report, &pressure), strays::describe(&strays, &connection));
            print!("{}", damage::describe(&report.damaged, &connection));
        }
        Ok(())
    }
}

fn is_whole(restoration: &Restoration) -> bool {
    let is_whole = |log: &RestoredLog| log.error.is_none();
    let mut directories = restoration.directories.iter();
    directories.all(|directory| directory.error.is_none() && directory.logs.iter().all(is_whole))
        && restoration.files.iter().all(|(_, error)| error.is_none())
}

fn described(report: &Report, pressure: &PressureReport) -> String {
    // The results of `write!` are ignored below, because writing to a `String` cannot fail.
    let mut text = format!(
        "{:<10} {:>10} {:>10} {:>8} {:>10}  directory of broker {}\n",
        "state", "size", "free", "replicas", "records", report.broker
    );
    for directory in &report.directories {
        let Directory { state, total_bytes, usable_bytes, replicas, records_bytes, path, .. } = directory;
        let size = bytes(*total_bytes);
        let free = bytes(*usable_bytes);
        let records = bytes(*records_bytes);
        let path = path.display();
        let cordoned = if directory.cordoned { " (cordoned)" } else { "" };
        let _ =
            writeln!(text, "{state:<10} {size:>10} {free:>10} {replicas:>8} {records:>10}  {path}{cordoned}");
    }
    text += &forecast::describe(&pressure.directories);
    for directory in &report.directories {
        if let Some(reason) = &directory.reason {
            let _ = writeln!(text, "\n{} is {}: {reason}", directory.path.display(), directory.state);
        }
        if !directory.detached.is_empty() {
            let _ = writeln!(text, "\nFiles were deleted or replaced in {}:", directory.path.display());
        }
        for log in &directory.detached {
            let _ = writeln!(text, "  {:<40} {}", log.partition, log.reason);
        }
    }
    for path in &report.missing_files {
        let _ = writeln!(text, "\n{} was deleted, and the next start needs it.", path.display());
    }
    let is_detached = |directory: &Directory| directory.state == "detached" || !directory.detached.is_empty();
    if report.directories.iter().any(is_detached) || !report.missing_files.is_empty() {
        text += "\nDo not stop the broker: it still has the files open. `plimsoll log-dirs --restore` \
                 restores them.\n";
    }
    if report.directories.iter().any(|directory| !directory.detached.is_empty()) {
        text += "If they were removed on purpose, `plimsoll log-dirs --confirm-removal TOPIC-PARTITION` releases \
                 their space for good.\n";
    }
    text
}

fn restored(restoration: &Restoration) -> String {
    let mut text = String::new();
    for (path, error) in &restoration.files {
        let _ = writeln!(text, "{}: {}", path.display(), error.as_deref().unwrap_or("restored"));
    }
    for directory in &restoration.directories {
        let path = directory.path.display();
        let _ = match &directory.error {
            Some(error) => writeln!(text, "{path}: {error}"),
            None if directory.logs.is_empty() => writeln!(text, "{path}: nothing is missing"),
            None => writeln!(text, "{path}:"),
        };
        for log in &directory.logs {
            let _ = match &log.error {
                Some(error) => writeln!(text, "  {}: {error}", log.partition),
                None => writeln!(text, "  {}: {} restored", log.partition, bytes(log.restored_bytes)),
            };
            for (first, last) in &log.lost_offsets {
                let _ = writeln!(
                    text,
                    "    lost here: offsets {first} to {last}, fetched again if another replica has them"
                );
            }
            for path in &log.put_aside {
                let _ = writeln!(text, "    another file had the name, and is kept as {}", path.display());
            }
        }
    }
    text
}
