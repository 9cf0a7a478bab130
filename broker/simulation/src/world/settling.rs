//! Decides when the cluster is settled: it is whole, its disks have room, and its metadata has stopped changing.

use super::faults::change_disk;
use super::view::View;
use super::{World, within};
use crate::check;
use crate::os::clock;

/// The time that new leaders and coordinators get to take over.
const STEADY_MS: u64 = 4000;
/// For how long the clients run on a settled cluster after the last fault, and how long that is awaited.
const FINAL_MS: u64 = 10_000;
const FINAL_MS_MAX: u64 = 60_000;

/// The latest metadata, and since when it has been the same.
#[derive(Default)]
pub(super) struct Steadiness {
    view: View,
    since_ms: u64,
}

impl World {
    /// Takes in the metadata that a broker has just given, if it has answered.
    pub(super) fn follow_settling(&self, steadiness: &mut Steadiness, view: Option<&View>) {
        let now_ms = clock::now_ms();
        if view != Some(&steadiness.view) {
            *steadiness = Steadiness { view: view.cloned().unwrap_or_default(), since_ms: now_ms };
        }
        let is_settled = self.health.borrow().is_whole
            && now_ms >= steadiness.since_ms + STEADY_MS
            && steadiness.view.partitions().all(|(.., assignment)| assignment.is_whole())
            && self.has_room();
        if is_settled {
            self.retries.borrow_mut().on_settled(now_ms);
        } else {
            self.retries.borrow_mut().unsettle();
        }
    }

    /// Whether a tenth of every disk is free. The producers can fill a small disk without any event.
    fn has_room(&self) -> bool {
        let mut disks = self.plan.cluster.nodes().into_iter().flat_map(|node| self.disks(node).into_values());
        disks.all(|disk| change_disk(disk, |disk| disk.free_blocks() > disk.blocks / 10))
    }

    /// Lets the clients work on a settled cluster, so that what the faults have left behind shows in its answers.
    pub(super) async fn run_settled(&self) {
        let judged_ms = || self.retries.borrow().judged_ms;
        let wanted_ms = judged_ms() + FINAL_MS;
        let judged = async {
            while judged_ms() < wanted_ms {
                clock::sleep(1000).await;
            }
        };
        within(FINAL_MS_MAX, judged).await;
        check::note_settled_percent(judged_ms() * 100 / clock::now_ms());
    }
}
