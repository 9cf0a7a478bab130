//! A simulated cluster with one partition, running the real log and tiered storage code. The submodules stand in
//! for the broker and the controller, and each names the broker source files that it mirrors.

mod background;
mod consume;
mod disk_faults;
mod dispatch;
mod fetch;
mod full_disk;
mod leadership;
mod node;
mod operator;
mod process;
mod produce;
mod repair;
mod rules;
mod settle;
mod tiering;
mod topic;

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use node::{Node, Replica};
use storage::PartitionError;
use topic::Topic;

use super::coverage::Coverage;
use super::failure::{Checked, fail};
use super::machine::{Executor, Machine};
use super::oracle::Oracle;
use super::sequence::{Operation, Sequence, Setup, StoreState};

/// The time that each operation takes.
const TICK_MS: i64 = 1000;

struct Cluster<'a> {
    setup: Setup,
    machine: &'a Arc<Machine>,
    executor: &'a Executor,
    oracle: Oracle,
    topic: Topic,
    nodes: Vec<Node>,
    leader: Option<usize>,
    isr: BTreeSet<usize>,
    /// The end of the leader's log when it was elected.
    epoch_start: i64,
    /// The value of the next record.
    next_value: u64,
}

/// Runs a sequence of operations, clears all injected faults, and then checks what consumers and producers see.
pub(crate) fn run(sequence: &Sequence, coverage: &mut Coverage) -> Checked {
    let step_bytes_max = if sequence.setup.has_small_steps { sequence.setup.segment_bytes } else { u64::MAX };
    let machine = Machine::new(sequence.setup.replicas, step_bytes_max);
    let executor = Executor::new();
    let result = {
        let _on_machine = machine.enter();
        let _on_runtime = executor.enter();
        let mut cluster = Cluster::new(sequence.setup, &machine, &executor);
        let result = std::panic::catch_unwind(AssertUnwindSafe(|| cluster.play(sequence, coverage)));
        cluster.tear_down();
        result
    };
    match machine.panic() {
        Some(message) => fail!(Panic, "{message}"),
        None => result.unwrap(),
    }
}

impl<'a> Cluster<'a> {
    fn new(setup: Setup, machine: &'a Arc<Machine>, executor: &'a Executor) -> Self {
        Self {
            setup,
            machine,
            executor,
            oracle: Oracle::new(),
            topic: Topic::new(setup),
            nodes: (0..setup.replicas).map(|node| Node::new(machine.disks(node).root())).collect(),
            leader: None,
            isr: BTreeSet::new(),
            epoch_start: 0,
            next_value: 0,
        }
    }

    fn play(&mut self, sequence: &Sequence, coverage: &mut Coverage) -> Checked {
        coverage.begin_sequence();
        for node in self.node_ids() {
            self.start(node)?;
        }
        // Let each broker see the working store before any store fault. Otherwise it could mistake an empty mount
        // point for a new store.
        if sequence.operations.iter().any(|operation| matches!(operation, Operation::SetStore(_))) {
            self.set_store(StoreState::Working);
        }
        self.isr = self.node_ids().collect();
        self.after_operation()?;

        for operation in &sequence.operations {
            self.machine.advance(TICK_MS);
            self.allow_retention();
            let circumstances = self.circumstances();
            let result = self.apply(*operation).and_then(|acted| self.after_operation().map(|()| acted));
            coverage.trace(operation, || self.describe());
            coverage.record(operation, result?, &circumstances);
        }
        self.settle(coverage)
    }

    fn node_ids(&self) -> std::ops::Range<usize> {
        0..self.setup.replicas
    }

    /// The replica of a running node.
    fn replica(&self, node: usize) -> Option<Replica> {
        self.nodes[node].process.as_ref().map(|process| process.replica.clone())
    }

    fn running(&self) -> Vec<(usize, Replica)> {
        self.node_ids().filter_map(|node| Some((node, self.replica(node)?))).collect()
    }

    fn leading(&self) -> Option<(usize, Replica)> {
        Some((self.leader?, self.replica(self.leader?)?))
    }

    /// Whether the node has an injected disk fault, so that operations may fail.
    fn is_impaired(&self, node: usize) -> bool {
        let is_saturated = self.replica(node).is_some_and(|replica| replica.log.is_saturated());
        let disks = self.machine.disks(node);
        is_saturated || disks.is_limited() || disks.has_died()
    }

    /// The result of an operation on a node's log; `None` for an error expected from an injected disk fault.
    fn unless_impaired<T>(&self, node: usize, result: Result<T, PartitionError>) -> Checked<Option<T>> {
        match result {
            Ok(done) => Ok(Some(done)),
            Err(PartitionError::Unavailable(_)) if self.is_impaired(node) => Ok(None),
            Err(error) => fail!(Refused, "node {node}: {error}"),
        }
    }

    /// The state of each node, in one line.
    fn describe(&self) -> String {
        let nodes = self.nodes.iter().map(Node::describe).collect::<Vec<_>>().join(" | ");
        format!("leader {:?}, ISR {:?}, {:?}\n        {nodes}", self.leader, self.isr, self.oracle.allowed)
    }
}
