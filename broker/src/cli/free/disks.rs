//! The state of the cluster's log directories.

use std::fmt;
use std::path::PathBuf;

use admin::client::{Admin, Peer};
use admin::terminal::{Failures, printable};
use serde::Serialize;

use crate::api::broker::log_dirs::LogDirsReportRequest;
use crate::pressure::report::{PressureReport, PressureRequest};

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
    pub(super) has_room_to_return: bool,
    /// Whether non-log files would keep the disk full even if all records were deleted.
    pub(super) is_full_without_logs: bool,
    /// Whether `plimsoll hold` keeps the directory from coming back online.
    pub(super) is_return_held: bool,
}

impl Disk {
    pub(super) fn is_full(&self) -> bool {
        self.state == "saturated"
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.is_full() && !self.has_room_to_return
    }
}

/// Fetches the state of all brokers' log directories. An unresponsive broker is added to `failures`, because its
/// disks may be full too.
pub(super) async fn measure(admin: &Admin, failures: &mut Failures) -> anyhow::Result<Vec<Disk>> {
    let request = async |peer: &Peer| {
        Ok((peer.call(LogDirsReportRequest::default()).await?, peer.call(PressureRequest::default()).await?))
    };
    let brokers = admin.cluster().await?.brokers;
    let responses = admin.on_brokers(brokers.iter().map(|broker| broker.id), request).await;

    let mut disks = Vec::new();
    for (broker, response) in responses {
        if let Err(admin::client::Error::Call { cause, .. }) = &response
            && matches!(**cause, wire::client::CallError::Unsupported { .. })
        {
            failures.add(format_args!("broker {broker}"), "it gives no advice, as Apache Kafka does not");
            continue;
        }
        let Some((report, pressure)) = failures.check(format_args!("broker {broker}"), response) else {
            continue;
        };

        let pressure: PressureReport = crate::network::from_json(&pressure.0)?;
        for directory in report.read()?.directories {
            let measured = pressure.directories.iter().find(|measured| measured.path == directory.path);
            disks.push(Disk {
                place: Place { broker: broker.0, path: directory.path },
                state: directory.state,
                total_bytes: directory.total_bytes,
                // Prefer the free space in the disk pressure report, so that it is consistent with
                // `has_room_to_return`, which comes from the same report.
                usable_bytes: measured.map_or(directory.usable_bytes, |it| it.usable_bytes),
                has_room_to_return: measured.is_some_and(|it| it.has_room_to_return),
                is_full_without_logs: measured.is_some_and(|it| it.is_full_without_logs),
                excess_bytes: measured.map_or(0, |it| it.excess_bytes),
                excess_inodes: measured.and_then(|it| it.inodes).map_or(0, |inodes| inodes.excess),
                is_return_held: pressure.is_return_held,
            });
        }
    }
    Ok(disks)
}
