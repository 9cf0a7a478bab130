//! `plimsoll rebalance` and `plimsoll broker drain`: plan replica moves, and carry them out.
//!
//! The commands are stateless. A rerun waits for the moves in flight, removes their throttles, and plans from the
//! cluster's current layout.

mod batch;
mod execute;
mod layout;
mod leaders;
mod plan;
mod report;
mod run;
mod side_effects;
mod survey;
mod throttle;
mod watch;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures::future::BoxFuture;
use wire::ids::BrokerId;

use crate::client::{Admin, Error, Peer};
use crate::terminal::{Consent, Output};
use plan::Goal;

/// Reads how many more bytes each of a broker's log directories can take before it reaches its low disk watermark.
/// Kafka's APIs do not report this.
pub trait Watermarks: Sync {
    /// The bytes that each directory can take, by path. It is empty if the broker reports none.
    fn room<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, Result<BTreeMap<String, u64>, Error>>;

    /// The paths of the broker's stray logs, which take space but are no replicas. It is empty if the broker reports
    /// none.
    fn strays<'a>(&'a self, _peer: &'a Peer) -> BoxFuture<'a, Result<Vec<PathBuf>, Error>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

/// The options that `plimsoll rebalance` and `plimsoll broker drain` share.
#[derive(Clone, Copy, Debug, Args)]
#[command(about = None, long_about = None)]
struct Pace {
    /// The bytes per second that moves may read from a broker, and write to one.
    #[arg(long, default_value = "50MiB", value_name = "SIZE", value_parser = rate)]
    throttle: u64,
    /// Give up waiting when the moves have made no progress for this time. They stay in flight.
    #[arg(long, default_value = "10m", value_name = "TIME", value_parser = units::duration)]
    stall_timeout: Duration,
    #[command(flatten)]
    consent: Consent,
}

/// The arguments of `plimsoll rebalance`.
#[derive(Debug, Args)]
#[command(about = None, long_about = None)]
pub struct Rebalance {
    /// The allowed difference between the fullest and the emptiest directory, as a percentage of their mean.
    #[arg(long, default_value = "10%", value_name = "PERCENT", value_parser = percentage)]
    tolerance: f64,
    /// Even out only the leaders, which copies nothing.
    #[arg(long)]
    leaders_only: bool,
    #[command(flatten)]
    pace: Pace,
}

impl Rebalance {
    /// Evens out disk use, replica counts and leaders.
    ///
    /// # Errors
    /// If the plan is declined, or a move is refused or stalls.
    pub async fn run(self, admin: &Admin, watermarks: &dyn Watermarks, output: Output) -> anyhow::Result<()> {
        let goal = Goal::Even { tolerance: self.tolerance, moves_replicas: !self.leaders_only };
        run::Session { admin, watermarks, output, pace: self.pace }.reach(&goal).await
    }
}

/// The arguments of `plimsoll broker drain`.
#[derive(Debug, Args)]
#[command(about = None, long_about = None)]
pub struct Drain {
    /// The brokers to empty. They may be down.
    #[arg(required = true, value_name = "ID", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,
    /// Empty only this log directory, preferably into the broker's others.
    #[arg(long, value_name = "PATH")]
    directory: Option<String>,
    /// Where nothing else is possible, leave a partition in fewer racks than it is in now.
    #[arg(long)]
    allow_fewer_racks: bool,
    #[command(flatten)]
    pace: Pace,
}

impl Drain {
    /// Cordons the brokers or their directory, and moves every replica away.
    ///
    /// # Errors
    /// If the user declines the plan, or a replica could not be moved away.
    pub async fn run(self, admin: &Admin, watermarks: &dyn Watermarks, output: Output) -> anyhow::Result<()> {
        let goal = Goal::Drain {
            brokers: self.brokers.into_iter().map(BrokerId).collect(),
            directory: self.directory,
            keeps_racks: !self.allow_fewer_racks,
        };
        run::Session { admin, watermarks, output, pace: self.pace }.reach(&goal).await
    }
}

fn rate(text: &str) -> anyhow::Result<u64> {
    let rate = units::size(text.trim().trim_end_matches("/s"))?;
    anyhow::ensure!(rate >= 1 << 10, "a throttle is at least 1KiB per second");
    anyhow::ensure!(i64::try_from(rate).is_ok(), "a throttle is below 8EiB per second");
    Ok(rate)
}

fn percentage(text: &str) -> Result<f64, &'static str> {
    let number = text.trim().trim_end_matches('%').trim_end().parse::<f64>().ok();
    let number = number.filter(|number| (1.0..=100.0).contains(number));
    number.map(|number| number / 100.0).ok_or("a tolerance is between 1% and 100%")
}
