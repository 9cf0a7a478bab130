//! Control records of the metadata log: who votes in the quorum (KIP-853).

use crate::batch::{Batch, ControlType};
use crate::ids::{BrokerId, DirectoryId};
use crate::records::schema::{Field as _, Versioned as _, schema};

schema! {
    /// Sets `kraft.version`. Level 1 allows voter changes.
    pub struct KRaftVersionRecord(versions 0..=0, flexible 0..) {
        /// The record's version.
        version: i16 [0..],
        /// The level of `kraft.version`.
        k_raft_version: i16 [0..],
    }

    /// Replaces the voter set.
    pub struct VotersRecord(versions 0..=0, flexible 0..) {
        /// The record's version.
        version: i16 [0..],
        /// The voters.
        voters: Vec<VoterRecord> [0..],
    }

    /// One voter.
    pub struct VoterRecord {
        /// The voter's `node.id`.
        voter_id: BrokerId [0..],
        /// The id of the voter's metadata log directory.
        voter_directory_id: DirectoryId [0..],
        /// The voter's advertised listeners.
        endpoints: Vec<VoterEndpoint> [0..],
        /// The levels of `kraft.version` that the voter supports.
        k_raft_version_feature: KRaftVersions [0..],
    }

    /// A controller's listener.
    pub struct VoterEndpoint {
        /// The listener's name.
        name: String [0..],
        /// Host name or address.
        host: String [0..],
        /// TCP port.
        port: u16 [0..],
    }

    /// A range of `kraft.version` levels.
    pub struct KRaftVersions {
        /// The lowest supported level.
        min_supported_version: i16 [0..],
        /// The highest supported level.
        max_supported_version: i16 [0..] = 1,
    }
}

impl VotersRecord {
    /// The last voters record in a batch, if any.
    #[must_use]
    pub fn in_batch(batch: &Batch) -> Option<Self> {
        const INFLATED_BYTES_MAX: usize = 1 << 20;
        if !batch.header.attributes.is_control() {
            return None;
        }
        let record = batch.records(INFLATED_BYTES_MAX).ok()?.into_iter().rfind(|record| {
            record.key.as_deref().and_then(ControlType::from_key) == Some(ControlType::KRaftVoters)
        })?;
        Self::decode(Self::layout(0), &mut &*record.value?).ok()
    }
}
