//! A broker returns with directories that the metadata does not list.

use crate::cluster::Layout;
use crate::operator::NewTopic;
use crate::scenario::{Scenario, Stage, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "unknown-directories",
    shows: "A broker frees a topic that was deleted while it was down, and keeps every directory whose deletion the metadata does not record.",
    tier: Tier::Default,
    play,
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

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster_with_controller(&Layout::new(2, 1))?;
    for topic in ["deleted", "unlabelled"] {
        stage.create(&cluster, &NewTopic::new(topic, vec![vec![2]]))?;
        stage.write(&cluster, topic, 50)?;
    }
    stage.stop(&mut cluster, 2)?;
    stage.step("delete a topic", || Ok(cluster.operator().delete_topic("deleted")?))?;
    stage.step("add a backup and a foreign log, and remove a partition.metadata", || {
        cluster.disk(2, 0)?.shell(PREPARE)
    })?;
    stage.start(&mut cluster, 2)?;
    stage.on_disk("the deleted topic is freed", &cluster, 2, "! ls -d deleted-0*")?;
    stage.on_disk("the foreign log is marked as stray", &cluster, 2, "ls -d foreign-0*-stray")?;
    stage.stop(&mut cluster, 2)?;
    stage.start(&mut cluster, 2)?;
    stage.step("the backup and both logs are intact", || cluster.disk(2, 0)?.shell(COMPARE))
}
