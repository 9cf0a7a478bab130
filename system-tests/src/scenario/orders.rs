//! The workload of most three-node scenarios: orders produced at a steady rate, and a consumer group that
//! reads them.

use super::Stage;
use crate::cluster::Cluster;
use crate::operator::NewTopic;
use crate::workload::{Group, Load, Producers};

/// The topic.
pub const ORDERS: &str = "orders";

/// Orders on their way.
pub struct Orders {
    producers: Producers,
    group: Group,
}

impl Orders {
    /// The default load.
    #[must_use]
    pub fn load() -> Load {
        Load { records_per_second: Some(300), ..Load::new(ORDERS, 3) }
    }

    /// Makes the topic and waits until records are written.
    ///
    /// # Errors
    /// When the cluster does not take them.
    pub fn start(stage: &Stage, cluster: &Cluster, topic: &NewTopic, load: &Load) -> anyhow::Result<Self> {
        stage.create(cluster, topic)?;
        let producers = stage.load(cluster, load)?;
        let group = Group::start(&cluster.bootstrap(), "billing", ORDERS, 2, stage.clock())?;
        let orders = Self { producers, group };
        stage.progress("records are written", &orders.producers, 300)?;
        Ok(orders)
    }

    /// Waits until so many more are acknowledged.
    ///
    /// # Errors
    /// When they are not in time.
    pub fn go_on(&self, stage: &Stage, more: u64) -> anyhow::Result<()> {
        stage.progress("the producers continue", &self.producers, more)
    }

    /// Stops, and checks all that the producers and the group saw.
    ///
    /// # Errors
    /// When the group is behind permanently, or something is wrong in the history.
    pub fn verify(self, stage: &Stage, cluster: &Cluster) -> anyhow::Result<()> {
        let written = self.producers.stop();
        stage.group_catches_up(&self.group, &written)?;
        stage.verify(cluster, written, self.group.stop()).map(drop)
    }
}
