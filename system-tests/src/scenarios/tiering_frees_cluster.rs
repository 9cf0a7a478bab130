//! Tiered storage is enabled on a full cluster.

use super::shared::{PADDING, fill_every_node, is_offloaded, progress, run_tiered, start, start_after};
use crate::cluster::StoreKind;
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const DIRECTORY: Scenario = Scenario {
    name: "tiering-frees-cluster",
    shows: "Three full nodes come back online when they are restarted with a store and their topics are tiered, \
            although every record is in an active segment. Producers resume, and nothing is lost.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(super) const S3: Scenario = Scenario {
    name: "tiering-frees-cluster-s3",
    shows: "As tiering-frees-cluster, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

const PLAN: &str = "
    cluster.directory_size = '40MiB'
    broker.remote.log.storage.system.enable = false
    # Three nodes upload their whole logs at once, which is slow on a busy machine.
    broker.remote.log.storage.request.timeout.ms = 30_000
    topic = [{ name = 'orders', config = { min.insync.replicas = 2, segment.bytes = 1_073_741_824 } }]
    producer = [{ topic = 'orders', rate = 600, record_size = '16KiB', autostart = false }]";

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    run_tiered(context, Run::parse(PLAN)?, kind, |session, _| {
        fill_every_node(session, "orders")?;
        for node in 1..=3 {
            session.step(&format!("do = 'stop', node = {node}"))?;
            session.act("enable its remote storage", |cluster| {
                cluster.node(node)?.configure("remote.log.storage.system.enable", Some("true"))
            })?;
            start(session, node)?;
        }
        session.until("enable tiering", |cluster| {
            let enable =
                |topic| cluster.operator().configure_topic(topic, &[("remote.storage.enable", "true")]);
            Ok(Probe::Ready(["orders", PADDING].into_iter().try_for_each(enable)?))
        })?;
        is_offloaded(session, "orders")?;
        progress(session, "orders", 600)?;
        session.steps(
            "do = 'stop-producer', topic = 'orders'
             wait = 'has-space', topic = 'orders'
             do = 'read-back', topic = 'orders'",
        )?;
        start_after(session, "kill", "'all'")?;
        session.step("do = 'read-back', topic = 'orders'")
    })
}
