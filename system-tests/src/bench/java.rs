//! Benchmarks with Kafka's own `ProducerPerformance` and `ConsumerPerformance` tools, to cross-check the results of
//! this test runner's clients.

use std::process::Command;

use anyhow::{Context as _, ensure};

use super::Measured;
use super::rows::Round;
use super::subject::Subject;
use crate::cluster::target::ApacheKafka;

pub(super) fn measure(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let kafka = ApacheKafka::prepare(|_| {})?;
    let plan = round.plan;
    subject.create(&subject.topic(&round.topic))?;
    let records = plan.round_bytes / 2 / plan.record_bytes.max(1) as u64;
    let tool = |name: &str| {
        let mut command = kafka.java(&format!("org.apache.kafka.tools.{name}"));
        command.args(["--bootstrap-server", &subject.cluster.bootstrap(), "--topic", &round.topic]);
        command.args(["--num-records", &records.to_string()]);
        command
    };

    // Use a payload file: with `--record-size`, the tool spends most of its time generating random payloads.
    let payload = round.directory.join("payload");
    std::fs::write(&payload, vec![b'v'; plan.record_bytes])?;
    let mut producer = tool("ProducerPerformance");
    producer.args(["--throughput", "-1", "--payload-file"]).arg(payload);
    let produced = output(producer.args(["--command-property", "batch.size=65536"]))?;
    let consumed = output(&mut tool("ConsumerPerformance"))?;

    Ok(vec![
        ("java: produced, MiB/s", producer_rate(&produced, records).context(produced)?),
        ("java: consumed, MiB/s", consumer_rate(&consumed, records).context(consumed)?),
    ])
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().context("running java")?;
    let errors = crate::cluster::tail(&String::from_utf8_lossy(&output.stderr), 10);
    ensure!(output.status.success(), "Kafka's tool failed:\n{errors}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Parses the MiB/s (printed as "MB/sec") from `ProducerPerformance`'s summary line. Returns `None` unless all
/// records were sent.
fn producer_rate(output: &str, records: u64) -> Option<f64> {
    let summary = output.lines().last()?.strip_prefix(&format!("{records} records sent"))?;
    summary.split_once('(')?.1.split_once(" MB/sec")?.0.parse().ok()
}

/// Parses the fetch rate, which excludes rebalance time, from `ConsumerPerformance`'s output. Returns `None`
/// unless all records were read.
fn consumer_rate(output: &str, records: u64) -> Option<f64> {
    let mut lines = output.lines().rev();
    let values = lines.next()?;
    let names = lines.next()?;
    let field = |wanted| names.split(", ").zip(values.split(", ")).find(|(name, _)| *name == wanted);
    let count: u64 = field("data.consumed.in.nMsg")?.1.parse().ok()?;
    field("fetch.MB.sec").filter(|_| count >= records)?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_counts_only_if_every_record_was_moved() {
        let produced = "5 records sent, 1.0 records/sec (9.00 MB/sec), 1.0 ms avg latency\n\
                        10 records sent, 2.5 records/sec (12.50 MB/sec), 1.00 ms avg latency\n";
        assert_eq!([10, 11].map(|records| producer_rate(produced, records)), [Some(12.5), None]);
        let consumed = "MB.sec, data.consumed.in.nMsg, fetch.MB.sec, fetch.nMsg.sec\n1.0, 10, 7.25, 3.0\n";
        assert_eq!([10, 11].map(|records| consumer_rate(consumed, records)), [Some(7.25), None]);
    }
}
