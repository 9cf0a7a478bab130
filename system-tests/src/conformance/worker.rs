//! Runs test sequences concurrently against both Apache Kafka and Plimsoll.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;
use serde_json::Value;

use super::compare::without_messages;
use super::finding::{Finding, Lists};
use super::runner::Runner;
use super::script::{Scope, Sequence, Step};
use super::shrink;
use crate::protocol::notation;

/// The maximum number of times that a test is run on Kafka. Kafka's responses can vary, so a mismatch with Plimsoll
/// is retried before it is reported.
const KAFKA_RUNS: usize = 3;

/// The number of sequences that run at once.
#[derive(Clone, Copy)]
pub(super) struct Jobs {
    pub(super) on_node: usize,
    /// The number of concurrent sequences that each need their own cluster.
    pub(super) on_clusters: usize,
}

pub(super) struct Worker<'a> {
    pub(super) kafka: Runner<'a>,
    pub(super) plimsoll: Runner<'a>,
    pub(super) lists: &'a Lists,
}

impl Worker<'_> {
    /// Runs a sequence on both brokers and returns the differences. On a mismatch, a live Kafka is rerun, because
    /// its responses can depend on timing and hash order.
    pub(super) fn check(&mut self, sequence: &Sequence, verbose: bool) -> anyhow::Result<Vec<Finding>> {
        let kafka = self.kafka.run(sequence, &[]).context("Apache Kafka")?;
        let plimsoll = self.plimsoll.run(sequence, &kafka).context("Plimsoll")?;
        if verbose {
            print_transcript(sequence, &kafka, &plimsoll);
        }

        let mut findings = self.lists.findings(sequence, &kafka, &plimsoll);
        let mut previous = kafka;
        for _ in 1..KAFKA_RUNS {
            if findings.is_empty() {
                break;
            }
            let kafka = self.kafka.run(sequence, &plimsoll).context("Apache Kafka")?;
            let again = self.lists.findings(sequence, &kafka, &plimsoll);
            if again.first().is_none_or(|new| findings.first().is_some_and(|old| new.index > old.index)) {
                findings = again;
            } else if kafka == previous {
                break;
            }
            previous = kafka;
        }
        Ok(findings)
    }

    /// Minimizes `sequence` to the steps needed to reproduce `finding`. Returns them with their original indexes.
    pub(super) fn shrink(
        &mut self,
        sequence: &Sequence,
        finding: &Finding,
    ) -> anyhow::Result<Vec<(usize, Step)>> {
        let steps = sequence.steps.iter().cloned().enumerate().take(finding.index + 1);
        // Keep every step up to the last request that has an `until` condition. Removing one of them could leave the
        // condition unmet, and the request would be retried until it timed out.
        let is_conditional = |step: &Step| step.request().is_some_and(|request| !request.until.is_empty());
        let kept = steps.clone().take(finding.index).rposition(|(_, step)| is_conditional(&step));
        let (start, rest): (Vec<_>, Vec<_>) = steps.partition(|(position, _)| Some(*position) <= kept);
        let rest = shrink::shrink(rest, |rest| {
            let steps = start.iter().chain(rest).map(|(_, step)| step.clone()).collect();
            let candidate = Sequence { name: sequence.name.clone(), scope: sequence.scope, steps };
            let kafka = self.kafka.run(&candidate, &[])?;
            let findings = self.lists.findings(&candidate, &kafka, &self.plimsoll.run(&candidate, &kafka)?);
            Ok(findings.iter().any(|found| found.cause == finding.cause && found.index + 1 == kafka.len()))
        })?;
        Ok([start, rest].concat())
    }
}

fn print_transcript(sequence: &Sequence, kafka: &[Value], plimsoll: &[Value]) {
    let lines = sequence.steps.iter().zip(kafka.iter().zip(plimsoll)).map(|(step, (kafka, plimsoll))| {
        let is_same = without_messages(kafka) == without_messages(plimsoll);
        let ours =
            if is_same { String::new() } else { format!("    plimsoll {}\n", notation::print(plimsoll)) };
        format!("  {step}\n    kafka    {}\n{ours}", notation::print(kafka))
    });
    println!("case {}\n{}", sequence.name, lines.collect::<String>());
}

/// Calls `work` for every sequence: first those that share a broker, then one at a time those that need the broker
/// exclusively, then those that need a cluster. Stops at the first error.
pub(super) fn for_each<'a, State, T: Send>(
    sequences: &[&'a Sequence],
    jobs: Jobs,
    new_state: impl Fn() -> State + Sync,
    work: impl Fn(&mut State, &Sequence) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<(&'a Sequence, T)>> {
    let mut results = Vec::new();
    for (scope, jobs) in
        [(Scope::Shared, jobs.on_node), (Scope::Exclusive, 1), (Scope::Cluster, jobs.on_clusters)]
    {
        let queue: Vec<_> = sequences.iter().filter(|sequence| sequence.scope == scope).collect();
        let next = AtomicUsize::new(0);
        let drain = || {
            let mut state = new_state();
            let mut done = Vec::new();
            while let Some(sequence) = queue.get(next.fetch_add(1, Ordering::Relaxed)) {
                let result =
                    work(&mut state, sequence).inspect_err(|_| next.store(queue.len(), Ordering::Relaxed));
                done.push((**sequence, result.with_context(|| sequence.name.clone())?));
            }
            anyhow::Ok(done)
        };
        let finished: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(drain)).collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        for done in finished {
            results.extend(done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
    }

    results
        .sort_by_cached_key(|(sequence, _)| sequences.iter().position(|other| other.name == sequence.name));
    Ok(results)
}
