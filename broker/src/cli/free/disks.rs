//! The state of the cluster's log directories.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use admin::client::Admin;
use admin::terminal::{Failures, bytes, count, printable};
use anyhow::ensure;
use futures::future::join_all;
use serde::Serialize;
use wire::ids::BrokerId;

use crate::api::broker::log_dirs::LogDirsReportRequest;
use crate::cli::advice::BrokerState;
use crate::cli::broker_client::BrokerClient;
use crate::cli::describe;
use crate::pressure::advice::usage::Freed;
use crate::pressure::report::ProcessedLogs;

const SATURATED: &str = "saturated";

/// Identifies a log directory by broker id and path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub(super) struct Place {
    pub(super) broker: i32,
    pub(super) path: PathBuf,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of broker {}", printable(&self.path.to_string_lossy()), self.broker)
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Disk {
    #[serde(flatten)]
    pub(super) place: Place,
    pub(super) state: String,
    pub(super) total_bytes: u64,
    pub(super) usable_bytes: u64,
    /// The bytes and inodes to free for the directory to be online and below the high disk watermark.
    pub(super) excess_bytes: u64,
    pub(super) excess_inodes: u64,
    /// The bytes and inodes that a saturated directory lacks to come back online. For any other, those that it lacks
    /// to get below its high watermark once `deleted_bytes` have returned.
    pub(super) needed_bytes: u64,
    pub(super) needed_inodes: u64,
    /// Whether its broker has failed to measure what it needs.
    #[serde(skip)]
    pub(super) is_need_unknown: bool,
    /// The bytes of deleted and expired records that are still on the disk. It is measured only if the directory is
    /// saturated, past its high watermark or catching up.
    pub(super) deleted_bytes: u64,
    /// Whether it has just come back online, or is online and catching up. Nothing more is then deleted for it
    /// unattended.
    pub(super) is_relieved: bool,
    /// Whether it is saturated, or its followers have not caught up since it was.
    #[serde(skip)]
    pub(super) may_have_backlog: bool,
    /// Whether its followers have not caught up since it came back online, and producers can do without it.
    #[serde(skip)]
    pub(super) is_catching_up: bool,
    /// Whether it was saturated again while they caught up. Nothing is deleted for that unattended.
    pub(super) is_refilled: bool,
    pub(super) fill_bytes_per_second: Option<i64>,
    pub(super) has_room_to_return: bool,
    /// The least space that its ballast takes again when it comes back online; 0 from earlier releases.
    #[serde(skip)]
    pub(super) return_ballast_bytes: u64,
    /// Whether non-log files would keep it saturated, or else past its high watermark, even if
    /// all records were deleted.
    pub(super) is_full_without_logs: bool,
    /// Whether `plimsoll hold` keeps the directory from coming back online.
    pub(super) is_return_held: bool,
    /// The bytes that it can take before it reaches its high watermark, if its broker has measured them.
    #[serde(skip)]
    pub(super) room_bytes: Option<u64>,
    #[serde(skip)]
    pub(super) remote_storage_problem: Option<String>,
    #[serde(skip)]
    pub(super) processed: ProcessedLogs,
}

impl Disk {
    pub(super) fn is_full(&self) -> bool {
        self.state == SATURATED
    }

    pub(super) fn is_held(&self) -> bool {
        self.is_full() && self.is_return_held
    }

    pub(super) const fn needed(&self) -> Freed {
        Freed { bytes: self.needed_bytes, inodes: self.needed_inodes }
    }

    /// What it needs, such as `10.0 MiB and 56 inodes`.
    pub(super) fn need_in_words(&self) -> String {
        match (self.needed_bytes, self.needed_inodes) {
            (needed_bytes, 0) => bytes(needed_bytes),
            (0, inodes) => count(inodes, "inode"),
            (needed_bytes, inodes) => format!("{} and {}", bytes(needed_bytes), count(inodes, "inode")),
        }
    }

    pub(super) fn is_short(&self) -> bool {
        self.needed() != Freed::default()
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.is_full() && self.is_short()
    }

    /// Whether the same directory needs clearly less in a `later` measurement, or is missing from it.
    pub(super) fn needs_less_in(&self, later: &[Self]) -> bool {
        let Some(later) = later.iter().find(|disk| disk.place == self.place) else { return true };
        // The need of a directory that is online again is for its watermark, and cannot be compared.
        let has_returned = (self.is_full() && !later.is_full()) || (later.is_relieved && !self.is_relieved);
        has_returned || !later.needed().and_part(8).covers(self.needed())
    }

    pub(super) const fn reduce_need(&mut self, freed: Freed) {
        Freed { bytes: self.needed_bytes, inodes: self.needed_inodes } = self.needed().without(freed);
    }

    pub(super) fn all_of(broker: &BrokerState<'_>) -> Vec<Self> {
        let remote = broker.pressure.remote_storage.as_ref();
        let disks = broker.report.directories.iter().map(|directory| {
            let measured = broker.pressure_of(directory);
            let need = broker.need_of(directory);
            let shortage = measured.and_then(|it| it.shortage);
            let is_catching_up = shortage.is_some_and(|it| it.is_catching_up);
            let is_full = directory.state == SATURATED;
            Self {
                place: Place { broker: broker.report.broker, path: directory.path.clone() },
                state: directory.state.clone(),
                total_bytes: directory.total_bytes,
                usable_bytes: shortage.and_then(|it| it.usable_bytes).unwrap_or(directory.usable_bytes),
                excess_bytes: measured.map_or(0, |it| it.excess_bytes),
                excess_inodes: measured.and_then(|it| it.inodes).map_or(0, |inodes| inodes.excess),
                needed_bytes: need.missing.bytes,
                needed_inodes: need.missing.inodes,
                is_need_unknown: shortage.is_some_and(|it| it.is_unknown),
                deleted_bytes: need.deleted_bytes,
                is_relieved: shortage.is_some_and(|it| it.is_relieved) || (is_catching_up && !is_full),
                may_have_backlog: is_full || shortage.is_some_and(|it| it.has_backlog),
                is_catching_up,
                is_refilled: is_catching_up && is_full,
                fill_bytes_per_second: measured.and_then(|it| it.forecast.fill_bytes_per_second),
                has_room_to_return: measured.is_some_and(|it| it.has_room_to_return),
                return_ballast_bytes: shortage.map_or(0, |it| it.return_ballast_bytes),
                is_full_without_logs: measured.is_some_and(|it| it.is_full_without_logs),
                is_return_held: broker.pressure.is_return_held,
                room_bytes: measured.map(|it| it.room_bytes(it.watermarks.high_free_bytes)),
                remote_storage_problem: remote.and_then(|it| it.problem()).map(str::to_owned),
                processed: measured.map(|it| it.processed.clone()).unwrap_or_default(),
            }
        });
        disks.collect()
    }
}

/// Reads the state of all brokers' log directories. An unresponsive broker is added to `failures`, because its
/// disks may be full too.
pub(super) async fn read_brokers<'a>(
    admin: &'a Admin,
    failures: &mut Failures,
) -> anyhow::Result<Vec<BrokerState<'a>>> {
    let ids = admin.cluster().await?.ids().collect();
    Ok(read_some(admin, ids, failures).await)
}

async fn read_some<'a>(
    admin: &'a Admin,
    ids: BTreeSet<BrokerId>,
    failures: &mut Failures,
) -> Vec<BrokerState<'a>> {
    let read = ids.iter().copied().map(async |id| {
        let client = BrokerClient { admin, peer: admin.peer(id).await? };
        ensure!(client.has::<LogDirsReportRequest>(), "it gives no advice, as Apache Kafka does not");
        BrokerState::read(client).await
    });
    let results = ids.iter().zip(join_all(read).await);
    let read = results.filter_map(|(id, result)| {
        failures.check(format_args!("broker {id}"), result.map_err(|it| describe(&it)))
    });
    read.collect()
}

fn measured(brokers: &[BrokerState<'_>]) -> Vec<Disk> {
    brokers.iter().flat_map(Disk::all_of).filter(|disk| !disk.is_need_unknown).collect()
}

/// The directories whose brokers respond, and can measure them.
pub(super) async fn measure(admin: &Admin) -> anyhow::Result<Vec<Disk>> {
    Ok(measured(&read_brokers(admin, &mut Failures::default()).await?))
}

/// Like [`measure`], for only the brokers of `places`, so that a silent other one does not make the result stale.
pub(super) async fn measure_brokers_of(admin: &Admin, places: impl IntoIterator<Item = &Place>) -> Vec<Disk> {
    let ids = places.into_iter().map(|place| BrokerId(place.broker)).collect();
    measured(&read_some(admin, ids, &mut Failures::default()).await)
}

/// Has a broker measure [`Disk::room_bytes`] now. Returns `None` if it does not respond.
pub(super) async fn current_room_bytes(admin: &Admin, place: &Place) -> Option<u64> {
    let client = BrokerClient { admin, peer: admin.peer(BrokerId(place.broker)).await.ok()? };
    let report = client.current_space().await.ok()?;
    let directory = report.directories.iter().find(|directory| directory.path == place.path)?;
    Some(directory.room_bytes(directory.watermarks.high_free_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_online_again_needs_less_whatever_its_watermark_asks() {
        let disk =
            |state: &str, needed_bytes| Disk { state: state.to_owned(), needed_bytes, ..Disk::default() };
        let (full, online) = (disk("saturated", 100), disk("online", 100));
        assert!(full.needs_less_in(&[disk("online", 900)]));
        assert!(online.needs_less_in(&[Disk { is_relieved: true, ..disk("online", 900) }]));
        assert!(full.needs_less_in(&[disk("saturated", 80)]));
        assert!(!full.needs_less_in(&[disk("saturated", 95)]));
        assert!(!online.needs_less_in(&[disk("saturated", 100)]));
        assert!(full.needs_less_in(&[]));
    }
}
