//! The side effects that a plan of `rebalance` or `broker drain` names.

use std::collections::BTreeSet;
use std::path::Path;

use wire::ids::BrokerId;

use super::batch::Move;
use super::plan::Goal;
use super::run::Session;
use crate::client::{Peer, Resource, only};
use crate::terminal::{count, printable};

/// The keys that decide a node's metadata directory, in the order of their precedence.
const METADATA_KEYS: [&str; 3] = ["metadata.log.dir", "log.dirs", "log.dir"];

impl Session<'_> {
    pub(super) async fn warnings(&self, goal: &Goal, moves: &[Move]) -> Vec<String> {
        let targets = moves.iter().map(|planned| (planned.name.clone(), planned.after.clone())).collect();
        let mut warnings = self.admin.writes_stopped_by(&targets).await;
        let Goal::Drain { brokers, directory, .. } = goal else { return warnings };
        warnings.extend(self.strays(brokers, directory.as_deref()).await);

        let Some(directory) = directory else {
            let voters = self.admin.quorum().await.map(|quorum| quorum.voters).unwrap_or_default();
            for voter in voters.iter().filter(|voter| brokers.contains(&voter.id)) {
                warnings.push(format!(
                    "Node {} is a voter of the quorum, and keeps its copy of the metadata. Run `plimsoll broker \
                     remove-voter` before you retire it.",
                    voter.id
                ));
            }
            return warnings;
        };
        for broker in brokers {
            let verb = match self.metadata_directory(*broker).await {
                Some(path) if Path::new(&path) != Path::new(directory) => continue,
                Some(_) => "holds",
                None => "may hold",
            };
            warnings.push(format!(
                "{} also {verb} the metadata of node {broker}, which a drain does not move. Before you take it out of \
                 log.dirs, set metadata.log.dir to it, or move its __cluster_metadata-0 while the node is stopped.",
                printable(directory)
            ));
        }
        warnings
    }

    /// Warns of the stray logs in what is drained. A broker that does not respond is left out.
    async fn strays(&self, brokers: &BTreeSet<BrokerId>, directory: Option<&str>) -> Vec<String> {
        let list = async |peer: &Peer| self.watermarks.strays(peer).await;
        let mut warnings = Vec::new();
        for (broker, paths) in self.admin.on_brokers(brokers.clone(), list).await {
            let paths = paths.into_iter().flatten();
            let strays =
                paths.filter(|path| directory.is_none_or(|it| path.parent() == Some(Path::new(it)))).count();
            if strays > 0 {
                warnings.push(format!(
                    "The drain leaves {} on broker {broker}, whose records may have no other copy. See `plimsoll \
                     log-dirs`.",
                    count(strays, "stray log")
                ));
            }
        }
        warnings
    }

    async fn metadata_directory(&self, broker: BrokerId) -> Option<String> {
        let configs = only(self.admin.configs([Resource::Broker(broker)], &METADATA_KEYS).await).ok()?;
        METADATA_KEYS.iter().find_map(|key| {
            let first = configs.get(*key)?.value.as_deref()?.split(',').next()?.trim();
            (!first.is_empty()).then(|| first.to_owned())
        })
    }
}
