//! Reads the files of a stopped Plimsoll controller.

use std::path::Path;

use super::MigrationError;
use super::saved::Replayed;
use crate::quorum::Checkpoint;
use crate::quorum::applied::AppliedState;
use crate::quorum::disk::ReadOnly;
use crate::quorum::format::records::LogId;
use crate::quorum::ids::broker_id;
use crate::quorum::inspect::Inspection;

pub(super) fn read(directory: &Path) -> Result<Replayed, MigrationError> {
    let found = Inspection::read(&ReadOnly(directory.to_owned()), Checkpoint::beside(directory).read())
        .and_then(Inspection::intact)
        .map_err(|error| MigrationError::io("read", directory)(error.into()))?;
    if found.vote.is_some_and(|stored| stored.floor > found.last()) {
        let reason = "is being repaired: start this controller until it has caught up with the others";
        return Err(MigrationError::unusable(directory, reason));
    }
    let mut state = found.snapshot.as_ref().map(AppliedState::load).unwrap_or_default();
    for entry in found.entries.iter().filter(|entry| Some(entry.id) > found.snapshot_last()) {
        state.apply(entry.clone().into());
    }
    let membership = state.membership.membership();
    let voters =
        membership.voter_ids().filter_map(|id| Some((broker_id(id), membership.get_node(&id)?.clone())));
    Ok(Replayed {
        position: found.last().unwrap_or(LogId { term: 0, index: 0 }),
        quorum_epoch: found.vote.map_or(0, |stored| i32::try_from(stored.vote.term).unwrap_or(i32::MAX)),
        end: state.end,
        voters: voters.collect(),
        image: (*state.image).clone(),
    })
}
