//! Tests broker kills and leader changes while segments are being uploaded to remote storage.

use super::shared::{is_offloaded, progress, replicated_leader, run_tiered, start_after};
use crate::cluster::StoreKind;
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const DIRECTORY: Scenario = Scenario {
    name: "tiering-survives-kills",
    shows: "Leaders lose their power during uploads, and a node returns with an empty disk and copies only the local \
            tail. Transactions stay atomic, no record is lost, and no unfinished upload is left.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(super) const S3: Scenario = Scenario {
    name: "tiering-survives-kills-s3",
    shows: "As tiering-survives-kills, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

const UNFINISHED: &str = "*/uploads/*";

const PLAN: &str = "
    # With slow uploads, the leader is in the middle of one when it is killed.
    broker.remote.log.manager.copy.max.bytes.per.second = 1_048_576
    topic = [{ name = 'ledger', partitions = 1, config = { min.insync.replicas = 2, remote.storage.enable = true, local.retention.bytes = 1 } }]
    # The replica whose disk is replaced must copy the leader's active segment before that rolls and moves to the store.
    producer = [{ topic = 'ledger', rate = 110, record_size = '16KiB', transaction_records = 25 }]";

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    let mut run = Run::parse(PLAN)?;
    run.layout.power_loss = true;
    run_tiered(context, run, kind, |session, store| {
        for _ in 0..3 {
            let abandoned = store.objects(UNFINISHED).unwrap_or_default();
            progress(session, "ledger", 200)?;
            let leader = replicated_leader(session, "ledger")?;
            context.until("an upload is under way", || {
                let is_uploading =
                    store.objects(UNFINISHED)?.iter().any(|upload| !abandoned.contains(upload));
                Ok(Probe::holds(is_uploading, || "none is".to_owned()))
            })?;
            start_after(session, "power-loss", leader)?;
            session.step("wait = 'in-sync', topic = 'ledger'")?;
        }

        session.step(
            "do = 'configure-brokers', config.remote.log.manager.copy.max.bytes.per.second = 1_000_000_000",
        )?;
        is_offloaded(session, "ledger")?;
        start_after(session, "wipe", 3)?;
        session.steps(
            "wait = 'in-sync', topic = 'ledger'
             wait = 'log', node = 3, contains = 'continuing after the remote records'
             do = 'reassign', topic = 'ledger', replicas = [3]
             wait = 'partitions', topic = 'ledger', replicas = [3]
             wait = 'progress', topic = 'ledger', records = 200",
        )?;

        session.verify("ledger")?;
        context.until("no unfinished upload is left", || {
            let left = store.objects(UNFINISHED)?;
            let manifests = store.objects("*/segments/*")?;
            let data = store.objects("*/data/*")?;
            Ok(Probe::holds(left.is_empty() && manifests.len() == data.len(), || {
                format!("{left:?} {manifests:?} {data:?}")
            }))
        })
    })
}
