//! The log directory ids that a broker has registered with the controller.
//!
//! When a directory fills, the broker reports its id as offline in a heartbeat, which makes the controller move
//! leadership off all its replicas at once. Some partitions have no other replica to fail over to. To keep those
//! online, the broker first registers a second id for the directory, the [reserve id](DirectoryId::reserve), and
//! assigns their replicas to it.

use std::collections::HashSet;

use metadata::MetadataImage;
use storage::{DirectoryStatus, State};
use wire::ids::{BrokerId, DirectoryId};

/// This broker's directory ids, as they should be reported to the controller.
#[derive(Debug, Default)]
pub(crate) struct DirectoryIds {
    /// The directory ids to register. Holds a placeholder id if no directory is usable.
    pub(crate) usable: HashSet<DirectoryId>,
    /// The directory ids to report to the controller as offline.
    pub(crate) impaired: HashSet<DirectoryId>,
    /// The `meta.properties` ids of the saturated (full) directories. This is a subset of `impaired`.
    pub(crate) saturated: HashSet<DirectoryId>,
    /// Whether any directory can serve a replica.
    pub(crate) can_lead: bool,
    /// The ids of the directories that take no new replicas; `None` until `cordoned.log.dirs` is known.
    pub(crate) cordoned: Option<Vec<DirectoryId>>,
}

impl DirectoryIds {
    pub(crate) fn of(
        me: BrokerId,
        directories: &[DirectoryStatus],
        registered: &HashSet<DirectoryId>,
        image: &MetadataImage,
    ) -> Self {
        let mut ids = Self::default();
        for (id, status) in directories.iter().filter_map(|status| Some((status.id?, status))) {
            let is_online = status.unavailable().is_none();
            let is_saturated = status.state == State::Saturated && !status.stalled;
            // After a full directory recovers, keep its reserve id (the second id used while it was full)
            // registered until all replicas are reassigned to its normal id, so that they stay in the ISR.
            let is_returning = is_online
                && registered.contains(&id.reserve())
                && (!registered.contains(&id) || has_replicas(image, me, id.reserve()));
            ids.add(id, is_online);
            ids.add(id.reserve(), is_saturated || is_returning);
            ids.saturated.extend(is_saturated.then_some(id));
        }
        ids.can_lead = !ids.usable.is_empty();
        if directories.iter().all(|status| status.cordoned.is_some()) {
            let own = directories.iter().filter(|status| status.cordoned == Some(true));
            let reserves = directories.iter().filter_map(|status| Some(status.id?.reserve()));
            let reserves = reserves.filter(|id| ids.usable.contains(id));
            ids.cordoned = Some(own.filter_map(|status| status.id).chain(reserves).collect());
        }
        if !ids.can_lead {
            ids.usable.insert(DirectoryId::none_usable(me));
        }
        ids
    }

    fn add(&mut self, id: DirectoryId, is_usable: bool) {
        if is_usable { &mut self.usable } else { &mut self.impaired }.insert(id);
    }
}

fn has_replicas(image: &MetadataImage, me: BrokerId, directory: DirectoryId) -> bool {
    image.partitions_of(me).any(|(_, _, partition)| partition.directory_of(me) == Some(directory))
}
