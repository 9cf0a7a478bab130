//! Apache Kafka's `quorum-state` file.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use serde::Deserialize;
use serde_json::json;
use wire::ids::BrokerId;

use super::MigrationError;

pub(super) const FILE: &str = "quorum-state";

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct QuorumState {
    pub(super) leader_epoch: i32,
    /// The voters. Kafka lists them here only for a static quorum.
    current_voters: Option<Vec<ListedVoter>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListedVoter {
    voter_id: i32,
}

impl QuorumState {
    /// Reads the `quorum-state` file. A missing file means epoch 0, as in Kafka.
    pub(super) fn read(directory: &Path) -> Result<Self, MigrationError> {
        let path = directory.join(FILE);
        match fs::read(&path) {
            Ok(content) => serde_json::from_slice(&content)
                .map_err(|error| MigrationError::unusable(&path, format!("is damaged: {error}"))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(MigrationError::io("read", &path)(error)),
        }
    }

    pub(super) fn voters(&self) -> BTreeSet<BrokerId> {
        self.current_voters.iter().flatten().map(|voter| BrokerId(voter.voter_id)).collect()
    }
}

/// Encodes a `quorum-state` file with no leader and no vote in `epoch`. `static_voters` is empty for a dynamic
/// quorum.
pub(super) fn encode(epoch: i32, static_voters: &BTreeSet<BrokerId>) -> String {
    let voters: Vec<_> = static_voters.iter().map(|id| json!({"voterId": id.0})).collect();
    let state = if voters.is_empty() {
        json!({"leaderId": -1, "leaderEpoch": epoch, "votedId": -1, "votedDirectoryId": "A".repeat(22), "data_version": 1})
    } else {
        json!({
            "clusterId": "", "leaderId": -1, "leaderEpoch": epoch, "votedId": -1, "appliedOffset": 0,
            "currentVoters": voters, "data_version": 0,
        })
    };
    state.to_string()
}
