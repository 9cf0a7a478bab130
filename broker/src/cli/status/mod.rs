//! `plimsoll status`

mod brokers;
mod cluster;
mod partitions;
mod report;
mod screen;

use std::io::{ErrorKind, IsTerminal as _, Write as _, stdout};
use std::time::{Duration, SystemTime};

use admin::client::Options;
use anyhow::ensure;
use clap::Args;

use super::{connect, describe};
use cluster::Clients;
use report::Report;

/// Moves the cursor to the top left, and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Shows the quorum, the brokers, their disks, the partitions at risk and the pauses in force.
#[derive(Debug, Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("10s")))]
pub(super) struct Status {
    /// Print JSON. With --watch, one object per line.
    #[arg(long)]
    json: bool,
    /// Refresh at this interval, 2s if none is given, until interrupted.
    #[arg(long, value_name = "INTERVAL", num_args = 0..=1, default_missing_value = "2s", value_parser = interval)]
    watch: Option<Duration>,
    /// List every row, instead of the worst that fit on one screen.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    options: Options,
}

impl Status {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let clients = Clients {
            admin: connect::admin(&self.options).await?,
            quorum: connect::admin(&self.options).await?,
        };
        // Do not retry the first query, even with `--watch`, so that a wrong address or password fails at once.
        let mut text = self.text(&clients.survey().await?)?;
        loop {
            let is_screen = self.watch.is_some() && !self.json && stdout().is_terminal();
            match writeln!(stdout(), "{}{}", if is_screen { CLEAR } else { "" }, text.trim_end()) {
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                written => written?,
            }
            let Some(interval) = self.watch else { return Ok(()) };
            tokio::time::sleep(interval).await;
            text = match clients.survey().await {
                Ok(report) => self.text(&report)?,
                Err(error) if self.json => {
                    serde_json::json!({"time": now(), "healthy": false, "error": describe(&error)})
                        .to_string()
                }
                Err(error) => format!("{} no broker responds: {}", now(), describe(&error)),
            };
        }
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
