//! Remote objects are damaged and deleted.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

use super::shared::{reports, run_tiered, start};
use crate::cluster::StoreKind;
use crate::engine::{Run, Scenario, Session, TestContext, Tier};
use crate::wait::Probe;

pub(super) const DIRECTORY: Scenario = Scenario {
    name: "tiering-object-lost",
    shows: "A remote object that is corrupt or missing stops consumers with an error at its first offset. They never \
            skip it, and metrics show it.",
    tier: Tier::Default,
    play: |context| run(context, StoreKind::Directory),
};

pub(super) const S3: Scenario = Scenario {
    name: "tiering-object-lost-s3",
    shows: "As tiering-object-lost, with an S3 server.",
    tier: Tier::Long,
    play: |context| run(context, StoreKind::S3),
};

const PLAN: &str = "
    cluster = { nodes = 1, directory_size = '64MiB' }
    topic = [{ name = 'archive', config = { remote.storage.enable = true, local.retention.bytes = 1 } }]
    producer = [{ topic = 'archive', rate = 500, record_size = '4KiB' }]
    step = [
      { wait = 'progress', topic = 'archive', records = 1500 },
      { do = 'stop-producer', topic = 'archive' },
      { wait = 'on-disk', node = 1, command = '[ $(ls archive-0/*.log | wc -l) = 1 ]' },
    ]";

fn run(context: &TestContext, kind: StoreKind) -> anyhow::Result<()> {
    run_tiered(context, Run::parse(PLAN)?, kind, |session, store| {
        session.verify("archive")?;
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
            let [_, base, .., id] = fields.as_slice() else { bail!("{name} is no segment's name") };
            let object = if fault.ends_with("records") {
                format!("{partition}/data/{id}/000000.log")
            } else {
                manifest.clone()
            };
            // Stop the broker before damaging the remote object and start it afterwards, so that it cannot serve the
            // segment from its caches.
            session.step("do = 'stop', node = 1")?;
            context.step(&format!("{fault} of the segment at {base}"), || {
                if fault.starts_with("delete") { store.delete(&object) } else { store.overwrite(&object) }
            })?;
            start(session, 1)?;
            let reached = read_until_corrupt(session, "archive")?;
            ensure!(reached == base.parse::<i64>()?, "the consumer stopped at {reached}, not at {base}");
            reports(session, "plimsoll_remote_storage_failing_replicas 1")?;
        }
        Ok(())
    })
}

/// Reads a topic's only partition from its start until the client reports a corrupt record, and returns
/// the offset that it has reached. Fails if the client skips an offset.
fn read_until_corrupt(session: &mut Session<'_>, topic: &str) -> anyhow::Result<i64> {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", session.cluster().bootstrap())
        .set("group.id", "reader")
        .set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.create().context("making a consumer")?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Beginning)?;
    consumer.assign(&assignment)?;
    let mut next = 0;
    let stopped = session.until(&format!("a consumer of {topic} gets an error"), |_| {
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
