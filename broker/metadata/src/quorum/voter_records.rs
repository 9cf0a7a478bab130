//! Encodes the voter set as KRaft control records (KIP-853).

use bytes::Bytes;
use openraft::StoredMembership;
use wire::batch::ControlType;
use wire::ids::{BrokerId, DirectoryId};
use wire::records::metadata::{KRaftVersionRecord, VoterEndpoint, VoterRecord, VotersRecord};
use wire::records::schema::Versioned;

use super::Voter;
use super::ids::broker_id;

/// The voters as Kafka's control records.
pub(super) fn voters_records(membership: &StoredMembership<u64, Voter>) -> [(ControlType, Bytes); 2] {
    let membership = membership.membership();
    let voter = |id: u64| Some((broker_id(id), membership.get_node(&id)?));
    control_records(membership.voter_ids().filter_map(voter))
}

pub(super) fn control_records<'a>(
    voters: impl Iterator<Item = (BrokerId, &'a Voter)>,
) -> [(ControlType, Bytes); 2] {
    let record = |(id, voter): (BrokerId, &Voter)| {
        let Voter { directory, listener: name, host, port } = voter.clone();
        VoterRecord {
            voter_id: id,
            voter_directory_id: DirectoryId(directory),
            endpoints: vec![VoterEndpoint { name, host, port }],
            ..VoterRecord::default()
        }
    };
    let voters = VotersRecord { version: 0, voters: voters.map(record).collect() };
    let version = KRaftVersionRecord { version: 0, k_raft_version: 1 };
    [(ControlType::KRaftVersion, encoded(&version)), (ControlType::KRaftVoters, encoded(&voters))]
}

fn encoded<R: Versioned>(record: &R) -> Bytes {
    let mut value = Vec::new();
    record.encode(R::layout(0), &mut value);
    value.into()
}
