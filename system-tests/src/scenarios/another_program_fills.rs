//! Tests a node whose disks are repeatedly filled to the last byte by another program.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Disk, Layout};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "another-program-fills",
    shows: "When another program takes the last byte of the log and metadata disks, before and after the ballast \
            is released, a node still deletes topics, restarts and serves its records.",
    tier: Tier::Long,
    play: run,
};

const DOOMED: [&str; 3] = ["first", "second", "third"];

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 1))?;
    for topic in DOOMED.into_iter().chain(["kept", "flood"]) {
        context.create(&cluster, &NewTopic::new(topic, vec![vec![1]]))?;
    }
    for topic in DOOMED {
        context.write(&cluster, topic, 300)?;
    }
    let kept = context.write(&cluster, "kept", 100)?;
    commit(context, &cluster, 1)?;
    let [first, second, third] = DOOMED;

    fill(context, &cluster)?;
    context.kill_all(&mut cluster)?;
    let flood = context.load(&cluster, &Load::new("flood", 1))?;
    context.directory_state(&mut cluster, 1, "saturated")?;
    context.give_up(flood);
    commit(context, &cluster, 2)?;

    // From here on, test only topic deletions and restarts, because offset commits would fail. On a full disk,
    // commits use the space that the broker frees by deleting its preallocated ballast file, and filling the disk
    // again takes that space away.
    fill(context, &cluster)?;
    delete(context, &cluster, first)?;
    fill(context, &cluster)?;
    delete(context, &cluster, second)?;
    fill(context, &cluster)?;
    context.kill_all(&mut cluster)?;
    fill(context, &cluster)?;
    delete(context, &cluster, third)?;
    fill(context, &cluster)?;
    context.stop(&mut cluster, 1)?;
    fill(context, &cluster)?;
    context.start(&mut cluster, 1)?;
    context.verify_from_zero(&cluster, kept)?;

    context.step("the program removes its files", || cluster.find(1)?.disks().try_for_each(Disk::unfill))?;
    context.has_space("the directory is online again", &cluster, "kept")?;
    commit(context, &cluster, 3)?;
    context.finish(&cluster)
}

fn fill(context: &TestContext, cluster: &Cluster) -> anyhow::Result<()> {
    context.step("the program takes all free space", || cluster.find(1)?.disks().try_for_each(Disk::fill))
}

fn delete(context: &TestContext, cluster: &Cluster, topic: &str) -> anyhow::Result<()> {
    context.step(&format!("delete {topic}"), || Ok(cluster.operator().delete_topic(topic)?))?;
    context.on_disk(&format!("the log of {topic} is deleted"), cluster, 1, &format!("test ! -e {topic}-0"))
}

fn commit(context: &TestContext, cluster: &Cluster, offset: i64) -> anyhow::Result<()> {
    context.until(&format!("commit offset {offset}"), || {
        Ok(Probe::Ready(cluster.operator().commit_offsets("audit", ("kept", 1), offset, "")?))
    })
}
