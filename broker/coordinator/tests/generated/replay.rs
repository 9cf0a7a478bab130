//! Checks that replaying the log gives a new coordinator the same state as the coordinator that wrote the log.

use coordinator::group::Groups;
use coordinator::share::ShareStates;
use kafka_protocol::protocol::StrBytes;

use super::share::key;
use super::topics;
use super::world::World;
use crate::log::Log;
use crate::protocols::harness::GROUP;

impl World {
    pub(super) fn check_replay(&mut self) {
        let live = describe(self.groups.machine.as_ref().expect("a group coordinator"));
        let mut log = self.groups.log.clone();
        let difference = |world: &Self, log: &Log| {
            let replayed = describe(&log.load(world.empty_groups(), world.now));
            let (live, replayed) = live.iter().zip(&replayed).find(|(live, replayed)| live != replayed)?;
            Some(format!("live: {live}; replayed: {replayed}"))
        };
        if let Some(detail) = difference(self, &log) {
            self.report_for_group("replay-differs", detail);
        } else {
            log.compact();
            if let Some(detail) = difference(self, &log) {
                self.faults.report("compacted-replay-differs", detail);
            }
        }

        let live = self.states.machine.as_ref().expect("a share coordinator");
        let replayed = self.states.log.load(ShareStates::default(), self.now);
        for key in topics::partitions(!0, &*self.cluster).into_iter().map(key) {
            if live.get(&key) != replayed.get(&key) {
                let detail = format!("live: {:?}; replayed: {:?}", live.get(&key), replayed.get(&key));
                self.faults.report("share-state-replay-differs", detail);
            }
        }
    }
}

/// Everything that a client can learn about the group, as text.
fn describe(groups: &Groups) -> [String; 6] {
    let group_id = StrBytes::from(GROUP);
    // Ignore empty classic groups: as in Kafka, one that never completed a rebalance is not in the log.
    let classic = groups.describe(&group_id).filter(|group| !group.members.is_empty());
    let streams = groups.describe_streams_group(&group_id, false);
    let offsets = groups.committed_partitions(&group_id);
    let offsets: Vec<_> =
        offsets.iter().map(|it| (it, groups.committed_offset(&group_id, it, false))).collect();
    [
        format!("{classic:?}"),
        format!("{:?}", groups.describe_consumer_group(&group_id)),
        format!("{:?}", groups.describe_share_group(&group_id)),
        format!("{:?}", groups.shared_partitions(&group_id)),
        format!("{:?}", streams.map(|group| (group.group_epoch, group.members))),
        format!("{offsets:?}"),
    ]
}
