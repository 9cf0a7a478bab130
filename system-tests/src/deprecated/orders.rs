//! A workload for scenarios in Rust: orders produced at a steady rate, and a consumer group that reads them.

use crate::clients::operator::NewTopic;
use crate::clients::workload::{Group, Load, Producers};
use crate::cluster::Cluster;
use crate::engine::TestContext;

/// The name of the topic that the [`Orders`] workload uses.
pub const ORDERS: &str = "orders";

/// The running producers and consumer group.
pub struct Orders {
    producers: Producers,
    group: Group,
}

impl Orders {
    /// The default producer workload: 300 records per second to a topic with three partitions.
    #[must_use]
    pub fn load() -> Load {
        Load { records_per_second: Some(300), ..Load::new(ORDERS, 3) }
    }

    /// Creates the topic and waits until records are written.
    ///
    /// # Errors
    /// When the topic cannot be created, or the cluster does not accept records.
    pub fn start(
        context: &TestContext,
        cluster: &Cluster,
        topic: &NewTopic,
        load: &Load,
    ) -> anyhow::Result<Self> {
        context.create(cluster, topic)?;
        let producers = context.load(cluster, load)?;
        let group = Group::start(&cluster.bootstrap(), "billing", ORDERS, 2, context.clock())?;
        let orders = Self { producers, group };
        context.progress("records are written", &orders.producers, 300)?;
        Ok(orders)
    }

    /// Waits until the given number of further records is acknowledged.
    ///
    /// # Errors
    /// When the wait times out.
    pub fn go_on(&self, context: &TestContext, more: u64) -> anyhow::Result<()> {
        context.progress("the producers continue", &self.producers, more)
    }

    /// Stops the producers and the consumer group, and checks their history for lost, duplicated or reordered
    /// records.
    ///
    /// # Errors
    /// When the group does not catch up, or the history has an anomaly.
    pub fn verify(self, context: &TestContext, cluster: &Cluster) -> anyhow::Result<()> {
        context.verify_with_groups(cluster, self.producers.stop(), vec![self.group]).map(drop)
    }
}
