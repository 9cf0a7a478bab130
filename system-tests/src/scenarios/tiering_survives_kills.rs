//! Tests broker kills and leader changes while segments are being uploaded to remote storage.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB, StoreKind};
use crate::scenario::{Scenario, TestContext, Tier, TieredCluster};
use crate::wait::Probe;

pub(crate) const DIRECTORY: Scenario = Scenario {
    name: "tiering-survives-kills",
    shows: "Leaders lose their power during uploads, and a node returns with an empty disk and copies only the local \
            tail. Transactions stay atomic, no record is lost, and no unfinished upload is left.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(crate) const S3: Scenario = Scenario {
    name: "tiering-survives-kills-s3",
    shows: "As tiering-survives-kills, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

const COPY_QUOTA: &str = "remote.log.manager.copy.max.bytes.per.second";
const UNFINISHED: &str = "*/uploads/*";

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    // Throttle uploads, so that the leader is in the middle of one when it is killed.
    let layout = Layout { power_loss: true, ..Layout::new(3, 1) }.directory_bytes(256 * MIB);
    let tiered = &mut context.tiered_cluster(layout.property(COPY_QUOTA, MIB), kind)?;
    let TieredCluster { cluster, store } = tiered;
    let topic = NewTopic::new("ledger", vec![vec![1, 2, 3]]).config("min.insync.replicas", 2);
    context.create(cluster, &topic.tiered())?;
    // Limit the produce rate, so that the replica whose disk is replaced below can catch up. The leader keeps only
    // its active segment locally, so the replica must copy that segment before it rolls and moves to remote storage.
    let load =
        Load { records_per_second: Some(110), transaction_records: Some(25), ..Load::new("ledger", 1) };
    let producers = context.load(cluster, &load)?;

    for _ in 0..3 {
        let abandoned = store.objects(UNFINISHED).unwrap_or_default();
        context.progress("transactions go through", &producers, 200)?;
        let leader = context.replicated_leader(cluster, "ledger")?;
        context.until("an upload is under way", || {
            let is_uploading = store.objects(UNFINISHED)?.iter().any(|upload| !abandoned.contains(upload));
            Ok(Probe::holds(is_uploading, || "none is".to_owned()))
        })?;
        context.power_cycle(cluster, leader)?;
        context.partitions("every replica is in sync", cluster, "ledger", PartitionView::is_whole)?;
    }

    let operator = cluster.operator();
    context.until("lift the quota", || {
        Ok(Probe::Ready(operator.configure_brokers(None, &[(COPY_QUOTA, "1000000000")])?))
    })?;
    context.is_offloaded(cluster, "ledger")?;

    context.kill(cluster, 3)?;
    context.step("replace the disk of node 3", || {
        cluster.disk(3, 0)?.clear()?;
        cluster.node(3)?.format_replaced()
    })?;
    context.start(cluster, 3)?;
    context.partitions("node 3 is in sync", cluster, "ledger", PartitionView::is_whole)?;
    context.until("it has skipped the remote records", || {
        Ok(Probe::holds(cluster.find(3)?.log().contains("continuing after the remote records"), || {
            "its log does not say so".to_owned()
        }))
    })?;

    context.until("move the partition to node 3", || {
        Ok(Probe::Ready(operator.reassign("ledger", 0, &[3])?))
    })?;
    context.partitions("node 3 leads", cluster, "ledger", |partition| partition.replicas == [3])?;
    context.progress("transactions go through", &producers, 200)?;

    context.verify_from_zero(cluster, producers.stop())?;
    context.until("no unfinished upload is left", || {
        let left = store.objects(UNFINISHED)?;
        let manifests = store.objects("*/segments/*")?;
        let data = store.objects("*/data/*")?;
        Ok(Probe::holds(left.is_empty() && manifests.len() == data.len(), || {
            format!("{left:?} {manifests:?} {data:?}")
        }))
    })?;
    context.finish(cluster)
}
