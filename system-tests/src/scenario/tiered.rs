//! Steps for clusters with tiered storage.

use std::time::Duration;

use anyhow::{Context as _, bail};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

use super::TestContext;
use crate::clients::operator::NewTopic;
use crate::cluster::backend::Skip;
use crate::cluster::{Cluster, Layout, RemoteStore, StoreKind};
use crate::wait::Probe;

/// A cluster and its remote store. The store is declared last so that it outlives the cluster.
#[derive(Debug)]
pub(crate) struct TieredCluster {
    pub(crate) cluster: Cluster,
    pub(crate) store: RemoteStore,
}

impl NewTopic {
    /// Enables tiered storage for the topic, keeping only the active segment on local disk.
    pub(crate) fn tiered(self) -> Self {
        self.config("remote.storage.enable", true).config("local.retention.bytes", 1)
    }
}

impl TestContext {
    pub(crate) fn tiered_cluster(&self, layout: Layout, kind: StoreKind) -> anyhow::Result<TieredCluster> {
        if self.cast.controller.iter().chain([&self.cast.brokers]).any(|it| it.name() == "apache-kafka") {
            return Err(Skip("Apache Kafka needs a plugin for tiered storage").into());
        }
        let store = self.step("start the remote store", || RemoteStore::start(&self.folder, kind))?;
        store.record(&self.recorder);
        let cluster = self.cluster(&store.attach(layout))?;
        if !cluster.nodes().iter().all(|node| node.address.ip().is_loopback()) {
            return Err(Skip("the remote store needs the loopback backend").into());
        }
        store.check_rules_with(&cluster);
        Ok(TieredCluster { cluster, store })
    }

    /// Waits until the metric `name` has `value` on a node.
    pub(crate) fn metric_is(
        &self,
        cluster: &Cluster,
        node: i32,
        name: &str,
        value: u64,
    ) -> anyhow::Result<()> {
        let address = cluster.find(node)?.address.ip();
        let line = format!("plimsoll_{name} {value}");
        self.until(&format!("node {node} reports {line}"), || {
            let metrics = Cluster::metrics_at(address)?;
            let found = metrics.lines().find(|it| it.starts_with(&format!("plimsoll_{name} ")));
            Ok(Probe::holds(found == Some(&line), || format!("{found:?}")))
        })
    }

    /// Waits until the first segment of every partition of `topic` is gone from all local disks, so that the oldest
    /// records are only in remote storage.
    pub(crate) fn is_offloaded(&self, cluster: &Cluster, topic: &str) -> anyhow::Result<()> {
        let script = format!("[ -z \"$(find . -path './{topic}-*/00000000000000000000.log')\" ]");
        self.until(&format!("the oldest records of {topic} are only remote"), || {
            let mut disks = cluster.nodes().iter().flat_map(|node| &node.directories);
            disks.try_for_each(|disk| disk.shell(&script)).map(Probe::Ready)
        })
    }

    /// Reads a topic's only partition from its start until the client reports a corrupt record, and returns
    /// the offset that it has reached. Fails if the client skips an offset.
    pub(crate) fn read_until_corrupt(&self, cluster: &Cluster, topic: &str) -> anyhow::Result<i64> {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", cluster.bootstrap())
            .set("group.id", "reader")
            .set("enable.auto.commit", "false");
        let consumer: BaseConsumer = config.create().context("making a consumer")?;
        let mut assignment = TopicPartitionList::new();
        assignment.add_partition_offset(topic, 0, Offset::Beginning)?;
        consumer.assign(&assignment)?;
        let mut next = 0;
        let stopped = self.until(&format!("a consumer of {topic} gets an error"), || {
            while let Some(polled) = consumer.poll(Duration::from_millis(100)) {
                match polled {
                    Ok(message) if message.offset() == next => next += 1,
                    Ok(message) => {
                        return Ok(Probe::Hopeless(format!(
                            "it read offset {} after {}",
                            message.offset(),
                            next - 1
                        )));
                    }
                    Err(error) => return Ok(Probe::Ready(error)),
                }
            }
            Ok(Probe::NotYet(format!("it is at offset {next}")))
        })?;
        match stopped.rdkafka_error_code() {
            Some(rdkafka::error::RDKafkaErrorCode::InvalidMessage) => Ok(next),
            _ => bail!("the error is not CORRUPT_MESSAGE: {stopped}"),
        }
    }
}
