//! Moves replicas out of a directory that is past its high disk watermark, one at a time per broker.
//!
//! The source broker first publishes the planned move in the cluster metadata. The target broker then reserves space
//! for it, and only after that does the copy begin. Because the plan is in the metadata, the source broker resumes
//! supervising the move after a restart.

pub(crate) mod plan;
mod propose;
mod reservations;
mod step;
mod supervise;
mod transfer;

use std::time::{Duration, Instant};

use metadata::pressure::PlannedMove;
use wire::ids::{BrokerId, DirectoryId};

use super::Pressure;
use super::publish::RETRY_PAUSE;
use super::report::PressureReport;
use crate::lifecycle::BrokerConnection;

const INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for fetching another broker's disk pressure report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that the source broker of a move keeps between iterations.
struct Mover<'a> {
    pressure: &'a Pressure,
    /// No move is proposed before this time.
    not_before: Instant,
    has_warned_of_no_room: bool,
    /// Replicas that have moved out of a directory, but whose files still use space there until
    /// `file.delete.delay.ms` has passed.
    leaving: Vec<Leaving>,
    current: Option<supervise::Supervised>,
}

#[derive(Clone, Copy, Debug)]
struct Leaving {
    directory: DirectoryId,
    bytes: u64,
    removed_at: Instant,
}

impl Pressure {
    pub(super) async fn move_replicas(&self) {
        let mut mover = Mover {
            pressure: self,
            not_before: Instant::now(),
            has_warned_of_no_room: false,
            leaving: Vec::new(),
            current: None,
        };
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Some(config) = self.config() else { continue };
            let done = match PlannedMove::of(&self.image(), self.node_id) {
                Some(planned) => mover.supervise(&config, planned).await,
                None => mover.propose(&config).await,
            };
            if let Err(error) = done {
                tracing::warn!(%error, "a step of an automatic replica move failed; retrying");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Requests a broker's disk pressure report, reusing `connection` if it is open; `None` if there is no
    /// response.
    async fn report_of(&self, broker: BrokerId, connection: &mut BrokerConnection) -> Option<PressureReport> {
        if broker == self.node_id {
            return Some(self.report());
        }
        let request = async {
            let address = self.replicas.endpoint(broker, &self.listener)?;
            let client_id = format!("pressure-{}", self.node_id);
            let client = connection
                .get_or_connect(self.replicas.connector(), broker, address, &client_id)
                .await
                .ok()?;
            PressureReport::request(&client).await.ok()
        };
        let Ok(Some(report)) = tokio::time::timeout(REPORT_TIMEOUT, request).await else {
            connection.close();
            return None;
        };
        report
    }
}
