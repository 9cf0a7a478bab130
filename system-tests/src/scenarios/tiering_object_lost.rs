//! Remote objects are damaged and deleted.

use anyhow::{Context as _, ensure};

use crate::clients::operator::NewTopic;
use crate::cluster::{Layout, StoreKind};
use crate::scenario::{Scenario, TestContext, Tier, TieredCluster};
use crate::wait::Probe;

pub(crate) const DIRECTORY: Scenario = Scenario {
    name: "tiering-object-lost",
    shows: "A remote object that is corrupt or missing stops consumers with an error at its first offset. They never \
            skip it, and metrics show it.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(crate) const S3: Scenario = Scenario {
    name: "tiering-object-lost-s3",
    shows: "As tiering-object-lost, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    let tiered = &mut context.tiered_cluster(Layout::new(1, 1), kind)?;
    let TieredCluster { cluster, store } = tiered;
    context.create(cluster, &NewTopic::new("archive", vec![vec![1]]).tiered())?;
    let written = context.write(cluster, "archive", 1500)?;
    context.on_disk(
        "only the active segment is local",
        cluster,
        1,
        "[ $(ls archive-0/*.log | wc -l) = 1 ]",
    )?;
    context.verify_from_zero(cluster, written)?;
    let manifests =
        context.until("list the remote segments", || store.objects("*/segments/*").map(Probe::Ready))?;

    // Apply each fault to a different remote segment, from newest to oldest. A consumer that reads from the start
    // stops at the first damaged segment, so in this order it always reaches the one that was just damaged.
    for (index, fault) in
        ["overwrite the records", "delete the records", "overwrite the manifest", "delete the manifest"]
            .iter()
            .enumerate()
    {
        let manifest = manifests.get(3 - index).context("there are too few remote segments")?;
        let (partition, name) = manifest.split_once("/segments/").context("it is no manifest")?;
        let fields: Vec<_> = name.splitn(6, '_').collect();
        let [_, base, .., id] = fields.as_slice() else { anyhow::bail!("{name} is no segment's name") };
        let object = if fault.ends_with("records") {
            format!("{partition}/data/{id}/000000.log")
        } else {
            manifest.clone()
        };
        // Stop the broker before damaging the remote object and start it afterwards, so that it cannot serve the
        // segment from its caches.
        context.stop(cluster, 1)?;
        context.step(&format!("{fault} of the segment at {base}"), || {
            if fault.starts_with("delete") { store.delete(&object) } else { store.overwrite(&object) }
        })?;
        context.start(cluster, 1)?;
        let reached = context.read_until_corrupt(cluster, "archive")?;
        ensure!(reached == base.parse::<i64>()?, "the consumer stopped at {reached}, not at {base}");
        context.metric_is(cluster, 1, "remote_storage_failing_replicas", 1)?;
    }
    context.finish(cluster)
}
