//! The checks at the end of every session.

use std::time::Duration;

use anyhow::bail;

use super::Session;
use crate::clients::operator::Change;
use crate::engine::verdict::OFFSETS_TOPIC;
use crate::plan::action::{Action, DiskAction, NodeAction, Nodes};
use crate::plan::{Condition, Plan, Task};

/// The number of further records that each producer must get acknowledged after the faults end, to show that writes
/// have resumed. A producer that sends fewer than this per second needs only one second's worth.
const RESUMED_RECORDS: u32 = 100;

impl Session<'_> {
    /// Heals the cluster, waits for its recovery, and checks everything that the clients saw.
    pub(crate) fn finish(mut self) -> anyhow::Result<()> {
        let plan = self.plan;
        self.expected_exits.clear();
        self.check_processes()?;
        let (checked, unchecked): (Vec<_>, Vec<_>) =
            plan.producers.iter().partition(|producer| producer.check);
        for producer in unchecked {
            if let Some(running) = self.producers.remove(&producer.load.topic) {
                self.context.give_up(running);
            }
        }
        self.end_client_faults()?;
        self.resume_applications()?;
        self.declare_faults();
        if plan.heal {
            self.heal()?;
        }
        self.finish_applications()?;

        let mut topics = Vec::from_iter(checked.into_iter().map(|producer| producer.load.topic.as_str()));
        topics.retain(|topic| !matches!(self.written.get(*topic), Some(None)));
        // Stop every producer before the first topic is read, which may take long.
        topics.iter().try_for_each(|topic| self.written(topic).map(drop))?;
        topics.iter().try_for_each(|topic| self.verify(topic).map(drop))?;
        self.check_processes()?;
        if plan.heal {
            self.context.recovers(self.injector.cluster)?;
        }
        Ok(())
    }

    /// Removes the faults injected between clients and brokers, and reports how many requests each one affected. They
    /// are removed even if the scenario sets `heal = false`, because the final checks need working client
    /// connections.
    fn end_client_faults(&mut self) -> anyhow::Result<()> {
        self.injector.apply(&Action::RepairClients(None))?;
        let recorder = self.context.recorder();
        for (fault, hits) in self.injector.cluster.client_fault_hits() {
            if hits > 0 {
                recorder.say(&format!("  {fault} affected {hits} request(s)"));
            } else {
                // Report a client fault that affected no request, without failing the scenario.
                let _ = recorder.attempt(&format!("check {fault}"), || bail!("it affected no request"));
            }
        }
        Ok(())
    }

    /// Tells the final checks to tolerate the side effects of the faults so far: clock skew, and lost offset commits
    /// if the faults could destroy every copy.
    pub(super) fn declare_faults(&self) {
        let cluster = self.cluster();
        let performed = self.plan_so_far();
        cluster.operator().journal().declare(Change::DeclareClockSkew(clock_skew(&performed)));
        if may_lose_commits(&performed) {
            self.context.may_lose(cluster, OFFSETS_TOPIC);
        }
    }

    fn heal(&mut self) -> anyhow::Result<()> {
        let context = self.context;
        let plan = self.plan;
        let timeout = self.timeout();
        context.step("remove all faults", || {
            self.injector.enlarge_disks()?;
            self.perform(&Task::Do(Action::Node(NodeAction::Heal, Nodes::All)), timeout)
        })?;
        self.run_step(&Task::Wait(Condition::Running(Nodes::All)).into())?;
        for topic in &plan.topics {
            let producer = plan.producers.iter().find(|producer| producer.load.topic == topic.name);
            if self.injector.is_deleted(&topic.name) || producer.is_some_and(|producer| !producer.check) {
                continue;
            }
            self.run_step(&Task::Wait(Condition::InSync(Some(topic.name.clone()))).into())?;
            if let Some(producer) = producer
                && self.producers.contains_key(&topic.name)
            {
                let records = producer
                    .load
                    .records_per_second
                    .map_or(RESUMED_RECORDS, |rate| rate.min(RESUMED_RECORDS));
                self.run_step(&Task::Wait(Condition::Progress(topic.name.clone(), records.into())).into())?;
            }
        }
        Ok(())
    }
}

/// The largest difference between any two clock offsets in the plan, including the true time.
fn clock_skew(plan: &Plan) -> Duration {
    let offsets = plan.steps.iter().filter_map(|step| match step.task {
        Task::Do(Action::Node(NodeAction::SetClock(ahead_s), _)) => Some(ahead_s),
        _ => None,
    });
    let (min, max) = offsets.fold((0, 0), |(min, max), ahead_s| (ahead_s.min(min), ahead_s.max(max)));
    Duration::from_secs(max.abs_diff(min))
}

/// Whether the plan's faults could destroy every copy of an offset commit before the replicas are back in sync. This
/// is possible because, as in Kafka, commits are replicated but not flushed to disk.
fn may_lose_commits(plan: &Plan) -> bool {
    let number = |key: &str| plan.broker.get(key).and_then(|value| value.parse::<usize>().ok());
    let replicas = number("offsets.topic.replication.factor").unwrap_or(plan.cluster.nodes.min(3).into());
    let copies = number("min.insync.replicas").unwrap_or(1).min(replicas);

    let mut impaired = 0;
    plan.steps.iter().any(|step| {
        match &step.task {
            Task::Wait(Condition::InSync(_)) => impaired = 0,
            Task::Do(
                Action::Node(NodeAction::PowerLoss, nodes)
                | Action::Disk(DiskAction::Wipe | DiskAction::DeleteFiles | DiskAction::LoseWrites, nodes, _),
            ) => {
                impaired += match nodes {
                    Nodes::Ids(ids) => ids.len(),
                    Nodes::Controller | Nodes::Leader(..) => 1,
                    Nodes::All | Nodes::Previous | Nodes::Next => copies,
                }
            }
            _ => return false,
        }
        impaired >= copies.max(1)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(broker: &str, steps: &str) -> Plan {
        let text = format!("broker = {{ {broker} }}\nstep = [{steps}]");
        crate::plan::parse(&text, "test.toml".as_ref()).unwrap()
    }

    #[test]
    fn commits_may_be_lost_only_with_every_acknowledging_replica() {
        let may_lose = |min_isr, between| {
            let steps = format!("{{ do = 'power-loss', node = 1 }}, {between}, {{ do = 'wipe', node = 2 }}");
            may_lose_commits(&plan(&format!("min.insync.replicas = {min_isr}"), &steps))
        };
        assert!(!may_lose(2, "{ wait = 'in-sync' }"));
        assert!(may_lose(1, "{ wait = 'in-sync' }"));
        assert!(may_lose(2, "{ do = 'start', node = 1 }"));
        assert!(!may_lose_commits(&plan("", "{ do = 'kill', node = 'all' }")));
    }

    #[test]
    fn the_clock_skew_spans_both_directions() {
        let steps =
            "{ do = 'set-clock', node = 1, offset = '-1m' }, { do = 'set-clock', node = 2, offset = '2m' }";
        assert_eq!(clock_skew(&plan("", steps)), Duration::from_secs(180));
    }
}
