//! Runs sequences on both brokers, several at a time.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;
use serde_json::Value;

use super::broker::Broker;
use super::compare::without_messages;
use super::finding::{Finding, Lists};
use super::recording::Recordings;
use super::script::{Listener, Sequence, Step};
use super::session::{self, Client};
use super::{notation, shrink};

/// The number of times that Kafka runs a sequence before Plimsoll's outcome counts as one that it never gives.
const KAFKA_RUNS: usize = 3;

/// A source of outcomes.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Live(&'a Broker),
    Recorded(&'a Recordings),
}

/// A source with one thread's connection to it.
pub(super) struct Runner<'a> {
    source: Source<'a>,
    client: Option<Client>,
}

impl<'a> Runner<'a> {
    pub(super) const fn new(source: Source<'a>) -> Self {
        Self { source, client: None }
    }

    fn run(&mut self, sequence: &Sequence, expected: &[Value]) -> anyhow::Result<Vec<Value>> {
        let broker = match self.source {
            Source::Live(broker) => broker,
            Source::Recorded(recordings) => return recordings.outcomes(sequence),
        };
        let mut client =
            self.client.take().map_or_else(|| Client::open(broker.address(Listener::Broker)), Ok)?;
        let outcomes = session::run(broker, &mut client, &sequence.steps, expected)?;
        self.client = Some(client);
        Ok(outcomes)
    }

    /// The outcomes of a sequence, and the first step whose condition is unmet or whose outcome changes in a second run.
    pub(super) fn run_twice(&mut self, sequence: &Sequence) -> anyhow::Result<(Vec<Value>, Option<String>)> {
        let (first, second) = (self.run(sequence, &[])?, self.run(sequence, &[])?);
        let mut pairs = sequence.steps.iter().zip(first.iter().zip(&second));
        let changed = pairs.find(|(_, (first, second))| {
            first.get(session::UNMET).is_some() || without_messages(first) != without_messages(second)
        });
        let changed = changed.map(|(step, (first, second))| {
            format!("{}: {step}\n  {}\n  {}", step.origin, notation::print(first), notation::print(second))
        });
        Ok((first, changed))
    }
}

pub(super) struct Worker<'a> {
    pub(super) kafka: Runner<'a>,
    pub(super) plimsoll: Runner<'a>,
    pub(super) lists: &'a Lists,
}

impl Worker<'_> {
    /// Runs a sequence once on Plimsoll. Kafka's answers can depend on timing and hash order, so a live Kafka
    /// gets further runs to produce the same outcomes.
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

    /// The fewest steps of `sequence` that still end in the finding, each with its position.
    pub(super) fn shrink(
        &mut self,
        sequence: &Sequence,
        finding: &Finding,
    ) -> anyhow::Result<Vec<(usize, Step)>> {
        let steps = sequence.steps.iter().cloned().enumerate().take(finding.index + 1);
        // Steps that a condition depends on stay, or it would run into its timeout.
        let is_conditional = |step: &Step| step.request().is_some_and(|request| !request.until.is_empty());
        let kept = steps.clone().take(finding.index).rposition(|(_, step)| is_conditional(&step));
        let (start, rest): (Vec<_>, Vec<_>) = steps.partition(|(position, _)| Some(*position) <= kept);
        let rest = shrink::shrink(rest, |rest| {
            let steps = start.iter().chain(rest).map(|(_, step)| step.clone()).collect();
            let candidate = Sequence { name: sequence.name.clone(), is_exclusive: false, steps };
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

/// Calls `work` for each sequence on `jobs` threads, and then for the exclusive ones in turn. The first error
/// ends the run.
pub(super) fn for_each<'a, State, T: Send>(
    sequences: &[&'a Sequence],
    jobs: usize,
    new_state: impl Fn() -> State + Sync,
    work: impl Fn(&mut State, &Sequence) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<(&'a Sequence, T)>> {
    let mut results = Vec::new();
    for (is_exclusive, jobs) in [(false, jobs), (true, 1)] {
        let queue: Vec<_> =
            sequences.iter().filter(|sequence| sequence.is_exclusive == is_exclusive).collect();
        let next = AtomicUsize::new(0);
        let drain = || {
            let (mut state, mut done) = (new_state(), Vec::new());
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
