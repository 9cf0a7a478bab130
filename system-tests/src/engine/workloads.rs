//! Starts producers and consumer groups, and lets a scenario declare expected data loss to the history checker.

use super::TestContext;
use crate::clients::operator::Change;
use crate::clients::workload::{Group, GroupType, Load, LoadOptions, Producers};
use crate::cluster::Cluster;
use crate::wait::Probe;

const SHARE_CONFIGS: &[(&str, &str)] = &[
    ("share.auto.offset.reset", "earliest"),
    ("share.isolation.level", "read_committed"),
    // Use the highest delivery limit that a broker allows by default, because each response lost to a fault uses up a
    // delivery attempt. Use the shortest lock duration, so that the affected records are redelivered soon.
    ("share.delivery.count.limit", "10"),
    ("share.record.lock.duration.ms", "15000"),
];

impl TestContext {
    /// Like [`Self::load`], with options.
    ///
    /// # Errors
    /// When the client refuses its settings.
    pub fn load_with(
        &self,
        cluster: &Cluster,
        load: &Load,
        options: LoadOptions,
    ) -> anyhow::Result<Producers> {
        if options.has_tombstones {
            cluster.operator().journal().declare(Change::DeclareTombstones(load.topic.clone()));
        }
        let producers = load.start_with(&cluster.bootstrap(), self.clock(), options)?;
        self.recorder.follow_load(load, producers.counter());
        Ok(producers)
    }

    /// Starts a group whose members read the committed records of `topic` from its beginning.
    ///
    /// # Errors
    /// When the client refuses its settings, or a share group cannot be configured.
    pub fn group(
        &self,
        cluster: &Cluster,
        group_type: GroupType,
        id: &str,
        topic: &str,
        members: u32,
    ) -> anyhow::Result<Group> {
        if group_type == GroupType::Share {
            self.configure_share_group(cluster, id)?;
        }
        Group::start_as(group_type, &cluster.bootstrap(), id, topic, members, self.clock())
    }

    /// Configures a share group and waits for the config to reach the brokers. A leader without the config would
    /// start the group at the latest offset.
    fn configure_share_group(&self, cluster: &Cluster, id: &str) -> anyhow::Result<()> {
        let operator = cluster.operator();
        self.until(&format!("configure share group {id}"), || {
            operator.configure_group(id, SHARE_CONFIGS)?;
            for node in cluster.nodes().iter().filter(|node| node.is_running()) {
                if !operator.knows_group_configs(node.id, id, SHARE_CONFIGS)? {
                    return Ok(Probe::NotYet(format!("node {} has the old configuration", node.id)));
                }
            }
            Ok(Probe::Ready(()))
        })
    }

    /// Tells the final checks that the records sent to `topic` so far may be lost, for example because a fault
    /// destroyed every replica. Records sent later are still checked, but the topic's consumer groups are not. If
    /// `topic` is `__consumer_offsets`, committed offsets are allowed to move backwards.
    pub fn may_lose(&self, cluster: &Cluster, topic: &str) {
        cluster.operator().journal().declare(Change::DeclareLoss(topic.into()));
    }
}

/// Whether `goal` records have been acknowledged to the producers in total.
pub(super) fn has_acknowledged(producers: &Producers, goal: u64) -> Probe<()> {
    if let Err(full) = producers.check_limit() {
        return Probe::Hopeless(full.to_string());
    }
    let count = producers.acknowledged();
    Probe::holds(count >= goal, || {
        let cause = producers.last_error().map(|error| format!("; the last error was: {error}"));
        format!("{} more are needed{}", goal - count, cause.unwrap_or_default())
    })
}
