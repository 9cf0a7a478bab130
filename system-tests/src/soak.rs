//! Seeded random steps under load; a sequence that breaks something is made short.

use std::time::Duration;

use crate::cluster::MIB;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::TestContext;
use crate::step::{Script, Step, Steps, flood, flooding};
use crate::wait;
use crate::workload::{Group, Load};

/// The number of steps per cluster.
const STEPS: usize = 15;
/// The pause after each step. No condition shows when a fault has had its full effect.
const DWELL: Duration = Duration::from_secs(2);

/// The steps of `seed`.
#[must_use]
pub fn script(seed: u64) -> Script {
    let links = rustix::process::geteuid().is_root();
    let mut script = Script { nodes: 3, directories: 2, directory_bytes: 96 * MIB, links, steps: Vec::new() };
    script.steps = Steps::new(seed, &script.layout()).take(STEPS).collect();
    script
}

/// Does the steps to a cluster under load, heals it, and checks that it comes back with every record.
///
/// # Errors
/// When a step fails, the cluster does not come back or a client saw an anomaly.
pub fn run(context: &TestContext, script: &Script) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&script.layout())?;
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.id).collect();
    for topic in ["orders", "ledger"] {
        let topic = NewTopic::new(topic, vec![nodes.clone(); 3]);
        let in_sync = nodes.len().min(2);
        context.create(
            &cluster,
            &topic.config("min.insync.replicas", in_sync).config("retention.bytes", 8 * MIB),
        )?;
    }
    context.create(&cluster, &flood(script.nodes))?;
    let flood = context.load(&cluster, &flooding())?;
    let orders = context.load(
        &cluster,
        &Load { records_per_second: Some(300), record_bytes: 4 << 10, ..Load::new("orders", 3) },
    )?;
    let ledger = Load {
        records_per_second: Some(200),
        record_bytes: 1 << 10,
        transaction_records: Some(20),
        ..Load::new("ledger", 3)
    };
    let ledger = context.load(&cluster, &ledger)?;
    let group = Group::start(&cluster.bootstrap(), "billing", "orders", 2, context.clock())?;
    for step in &script.steps {
        context.step(&step.to_string(), || {
            let done = step.apply(&mut cluster);
            if step.can_be_refused() { Ok(()) } else { done }
        })?;
        wait::pause(DWELL);
    }
    context.step("heal everything", || {
        script.healing().into_iter().try_for_each(|step| step.apply(&mut cluster))
    })?;
    context.give_up(flood);
    for (topic, producers) in [("orders", &orders), ("ledger", &ledger)] {
        context.partitions(&format!("{topic} is whole"), &cluster, topic, PartitionView::is_whole)?;
        context.progress(&format!("{topic} goes on"), producers, 100)?;
    }
    context.verify(&cluster, orders.stop(), group.stop())?;
    context.verify(&cluster, ledger.stop(), Vec::new())?;
    Ok(())
}

/// Leaves out steps of a failing sequence as long as it still fails: ever smaller pieces, until no single
/// step can go.
///
/// # Errors
/// Those of `fails`, which does a sequence and says whether it fails.
pub fn shorten(
    mut steps: Vec<Step>,
    mut fails: impl FnMut(&[Step]) -> anyhow::Result<bool>,
) -> anyhow::Result<Vec<Step>> {
    let mut piece = steps.len().div_ceil(2);
    while piece > 0 {
        let mut from = 0;
        while from < steps.len() {
            let mut fewer = steps.clone();
            fewer.drain(from..(from + piece).min(steps.len()));
            if fails(&fewer)? {
                steps = fewer;
            } else {
                from += piece;
            }
        }
        piece /= 2;
    }
    Ok(steps)
}

#[deprecated(note = "renamed to `run`")]
pub use self::run as play;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_matter_are_left() {
        let steps = script(3).steps;
        let (Some(first), Some(last)) = (steps.get(4).copied(), steps.get(12).copied()) else { panic!() };
        let mut tries = 0;
        let short = shorten(steps, |steps| {
            tries += 1;
            let first = steps.iter().position(|step| *step == first);
            Ok(first.is_some_and(|first| steps.iter().skip(first + 1).any(|step| *step == last)))
        });
        assert_eq!(short.unwrap(), [first, last]);
        assert!(tries < 40, "{tries}");
    }
}
