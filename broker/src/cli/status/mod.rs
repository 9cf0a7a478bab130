//! `plimsoll status`

mod brokers;
mod cluster;
mod partitions;
mod report;
mod screen;

use std::io::{ErrorKind, IsTerminal as _, Write as _, stdout};
use std::time::{Duration, SystemTime};

use admin::client::{ADDRESS_VARIABLE, DEFAULT_ADDRESS};
use anyhow::{Context as _, ensure};
use clap::Args;

use super::connection::{CommandConfig, Connection};
use super::describe;
use report::Report;

/// The timeout for connecting to or querying a broker.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Moves the cursor to the top left, and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Shows the quorum, the brokers, their disks, the partitions at risk and the pauses in force.
#[derive(Debug, Args)]
pub(super) struct Status {
    /// Brokers of the cluster, separated by commas. The first that responds is used.
    #[arg(short, long, env = ADDRESS_VARIABLE, default_value = DEFAULT_ADDRESS, value_name = "HOST:PORT", value_delimiter = ',')]
    broker: Vec<String>,
    #[command(flatten)]
    config: CommandConfig,
    /// Print JSON. With --watch, one object per line.
    #[arg(long)]
    json: bool,
    /// Refresh at this interval, 2s if none is given, until interrupted.
    #[arg(long, value_name = "INTERVAL", num_args = 0..=1, default_missing_value = "2s", value_parser = interval)]
    watch: Option<Duration>,
    /// List every row, instead of the worst that fit on one screen.
    #[arg(long)]
    all: bool,
}

impl Status {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let mut addresses: Vec<_> = self.broker.iter().map(|address| address.trim().to_owned()).collect();
        // Do not retry the first query, even with `--watch`, so that a wrong address or password fails at once.
        let mut text = self.text(&self.survey(&mut addresses).await?)?;
        loop {
            let is_screen = self.watch.is_some() && !self.json && stdout().is_terminal();
            match writeln!(stdout(), "{}{}", if is_screen { CLEAR } else { "" }, text.trim_end()) {
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                written => written?,
            }
            let Some(interval) = self.watch else { return Ok(()) };
            tokio::time::sleep(interval).await;
            text = match self.survey(&mut addresses).await {
                Ok(report) => self.text(&report)?,
                Err(error) if self.json => {
                    serde_json::json!({"time": now(), "healthy": false, "error": describe(&error)})
                        .to_string()
                }
                Err(error) => format!("{} no broker responds: {}", now(), describe(&error)),
            };
        }
    }

    /// Fetches the cluster's status from the first of `addresses` that responds, and moves that address to the
    /// front. Appends the other brokers' addresses, so that `--watch` keeps working if that broker stops.
    async fn survey(&self, addresses: &mut Vec<String>) -> anyhow::Result<Report> {
        let mut first_error = None;
        for (index, address) in addresses.clone().iter().enumerate() {
            match cluster::survey(&self.config, address).await {
                Ok(report) => {
                    addresses.rotate_left(index);
                    for broker in &report.brokers {
                        if !addresses.contains(&broker.address) {
                            addresses.push(broker.address.clone());
                        }
                    }
                    return Ok(report);
                }
                Err(error) => drop(first_error.get_or_insert(error)),
            }
        }
        Err(first_error.context("--broker names no broker")?)
    }

    fn text(&self, report: &Report) -> serde_json::Result<String> {
        match (self.json, self.watch) {
            (true, Some(_)) => serde_json::to_string(report),
            (true, None) => serde_json::to_string_pretty(report),
            (false, _) => Ok(screen::render(report, self.all)),
        }
    }
}

fn interval(text: &str) -> anyhow::Result<Duration> {
    // Interpret a number without a unit as seconds, as watch(1) does.
    let interval = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds)?,
        Err(_) => humantime::parse_duration(text)?,
    };
    ensure!(interval >= Duration::from_millis(100), "the interval must be at least 100ms");
    Ok(interval)
}

fn now() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now()).to_string()
}

async fn connect(config: &CommandConfig, address: &str) -> anyhow::Result<Connection> {
    in_time(address, config.connect(address, "plimsoll-status")).await
}

async fn in_time<T>(address: &str, step: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let result = tokio::time::timeout(TIMEOUT, step).await.ok();
    result.with_context(|| format!("no response from {address} within {TIMEOUT:?}"))?
}
