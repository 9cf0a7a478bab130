//! Tells the active controller how far the quorum's files can grow on every voter's disk, so that it accepts no more
//! metadata than all of them can store. The figures travel in [Identify requests](super::identify).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metadata::quorum::Member;
use parking_lot::Mutex;
use wire::ids::BrokerId;

use super::ControllerNode;

const INTERVAL: Duration = Duration::from_secs(1);
/// A voter that is down for this long no longer limits the metadata.
const REPORT_LIFETIME: Duration = Duration::from_secs(30);
/// The size to which each other controller's files can grow, and when it said so.
#[derive(Debug, Default)]
pub(super) struct VotersRoom(Mutex<BTreeMap<BrokerId, (u64, Instant)>>);

impl VotersRoom {
    pub(super) fn report(&self, member: &Member, id: BrokerId, file_bytes_max: u64) {
        let earlier = self.0.lock().insert(id, (file_bytes_max, Instant::now()));
        // Its files cannot even double.
        let is_full = |bytes_max: u64| member.file_bytes().is_some_and(|own| bytes_max < 2 * own);
        if is_full(file_bytes_max) && !earlier.is_some_and(|(bytes_max, _)| is_full(bytes_max)) {
            tracing::warn!(
                controller = %id, file_bytes_max,
                "a controller's metadata disk is full, or nearly so; metadata that would not fit there is refused"
            );
        }
        self.apply(member);
    }

    fn apply(&self, member: &Member) {
        let voters = member.voters();
        let mut reports = self.0.lock();
        reports.retain(|id, (_, at)| at.elapsed() < REPORT_LIFETIME && voters.iter().any(|it| it.id == *id));
        let sizes = reports.iter().map(|(id, (bytes, _))| (*id, *bytes));
        member.set_voters_file_bytes_max(sizes.min_by_key(|(_, bytes)| *bytes));
    }
}

/// Measures this controller's room, and forgets the reports of voters that are gone.
pub(super) async fn watch(node: Arc<ControllerNode>) {
    loop {
        if let file_bytes_max @ 1.. = node.member.file_bytes_max().await {
            node.peers.set_file_bytes_max(file_bytes_max);
        }
        node.voters_room.apply(&node.member);
        tokio::time::sleep(INTERVAL).await;
    }
}
