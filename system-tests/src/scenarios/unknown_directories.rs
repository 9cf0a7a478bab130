//! Tests a broker that restarts with directories on its disk that the cluster metadata does not list.

use crate::clients::operator::NewTopic;
use crate::cluster::Layout;
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "unknown-directories",
    shows: "A broker frees a topic that was deleted while it was down, and keeps every directory whose deletion the metadata does not record.",
    tier: Tier::Default,
    play: run,
};

const PREPARE: &str = r"set -e
mkdir backup-2024
cat unlabelled-0/*.log >backup-2024/records
cp -r unlabelled-0 foreign-0
printf 'version: 0\ntopic_id: AAECAwQFBgcICQoLDA0ODw' >foreign-0/partition.metadata
rm unlabelled-0/partition.metadata";

const COMPARE: &str = "set -e
cat foreign-0*/*.log | cmp - backup-2024/records
cat unlabelled-0*/*.log | cmp - backup-2024/records";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster_with_controller(&Layout::new(2, 1))?;
    for topic in ["deleted", "unlabelled"] {
        context.create(&cluster, &NewTopic::new(topic, vec![vec![2]]))?;
        context.write(&cluster, topic, 50)?;
    }
    context.stop(&mut cluster, 2)?;
    context.step("delete a topic", || Ok(cluster.operator().delete_topic("deleted")?))?;
    context.step("add a backup and a foreign log, and remove a partition.metadata", || {
        cluster.disk(2, 0)?.shell(PREPARE)
    })?;
    context.start(&mut cluster, 2)?;
    context.on_disk("the deleted topic is freed", &cluster, 2, "! ls -d deleted-0*")?;
    context.on_disk("the foreign log is marked as stray", &cluster, 2, "ls -d foreign-0*-stray")?;
    context.stop(&mut cluster, 2)?;
    context.start(&mut cluster, 2)?;
    context.step("the backup and both logs are intact", || cluster.disk(2, 0)?.shell(COMPARE))?;
    context.finish(&cluster)
}
