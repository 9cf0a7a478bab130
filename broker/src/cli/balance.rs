//! `plimsoll rebalance`. Also supplies the disk watermarks that limit where `rebalance` and `broker drain` place
//! replicas.

use std::collections::BTreeMap;
use std::path::PathBuf;

use admin::balance::{self, Watermarks};
use admin::client::{Error, Options, Peer};
use admin::terminal::Output;
use clap::Args;
use futures::future::BoxFuture;

use super::connect;
use crate::api::broker::strays::{StrayCommand, StraysRequest};
use crate::pressure::report::PressureRequest;

#[derive(Debug, Args)]
pub(super) struct Rebalance {
    #[command(flatten)]
    arguments: balance::Rebalance,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    output: Output,
}

impl Rebalance {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let admin = connect::admin(&self.options).await?;
        self.arguments.run(&admin, &ReportedWatermarks, self.output).await
    }
}

/// Determines how much space a log directory has for new replicas. It uses the broker's disk pressure report, the
/// same source that automatic replica moves use.
pub(super) struct ReportedWatermarks;

impl Watermarks for ReportedWatermarks {
    fn room<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, Result<BTreeMap<String, u64>, Error>> {
        Box::pin(async {
            if peer.version::<PressureRequest>().is_err() {
                return Ok(BTreeMap::new());
            }
            let report = peer.call(PressureRequest::default()).await?.read().unwrap_or_default();
            let rooms = report.directories.iter().map(|directory| {
                let room_bytes = directory.room_bytes(directory.watermarks.low_free_bytes);
                (directory.path.to_string_lossy().into_owned(), room_bytes)
            });
            Ok(rooms.collect())
        })
    }

    fn strays<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, Result<Vec<PathBuf>, Error>> {
        Box::pin(async {
            if peer.version::<StraysRequest>().is_err() {
                return Ok(Vec::new());
            }
            let strays = peer.call(StrayCommand::List.request()).await?.read().map_err(|_| Error::Omitted)?;
            Ok(strays.into_iter().map(|stray| stray.path).collect())
        })
    }
}
