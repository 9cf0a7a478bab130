//! Parses the conditions of `wait` and `expect` steps.

use super::fields::{Field, Result};
use super::steps::Reader;
use super::workloads::command;
use super::{DISK_BYTES_MAX, client_faults, expectations, node_id, node_ids, topic_name};
use crate::plan::{Condition, DIRECTORY_STATES, Leader, PartitionState};

const CONDITIONS: &str = "in-sync, has-leader, no-leader, leads-nothing, out-of-sync, quorum-in-sync, online, \
    saturated, stalled, detached, offline, used-below, progress, caught-up, running, exited, log, output, finished, \
    command, commits, no-offsets, injected, written, processed, partitions, full, has-space, healthy, on-disk";

impl Reader<'_, '_> {
    pub(super) fn condition(&self, field: Field<'_>) -> Result<Condition> {
        let name = self.kind(field)?;
        let table = self.table;
        let plan = self.plan;
        if let Some(state) = DIRECTORY_STATES.into_iter().find(|state| *state == name) {
            return Ok(Condition::Directory(
                state,
                self.nodes()?,
                table.optional("directory", |index| self.index(index))?,
            ));
        }
        let topic = || table.optional("topic", |topic| topic_name(topic, plan));
        Ok(match name {
            "in-sync" => Condition::InSync(topic()?),
            "has-leader" => Condition::HasLeader(topic()?),
            "no-leader" => Condition::NoLeader(topic()?),
            "leads-nothing" => Condition::LeadsNothing(self.nodes()?, topic()?),
            "out-of-sync" => Condition::OutOfSync(self.nodes()?, topic()?),
            "partitions" => Condition::Partitions(self.topic()?, self.partition_state()?),
            "full" => Condition::Full(self.topic()?),
            "has-space" => Condition::HasSpace(self.topic()?),
            "healthy" => Condition::Healthy(self.nodes()?),
            "on-disk" => Condition::OnDisk(self.nodes()?, self.disks()?, self.text("command")?),
            "quorum-in-sync" => Condition::QuorumInSync,
            "used-below" => Condition::UsedBelow(
                self.nodes()?,
                self.disks()?,
                table.required("size")?.size(1..=DISK_BYTES_MAX)?,
            ),
            "progress" => Condition::Progress(
                self.produced_topic()?,
                table.optional("records", |records| records.integer(1..=1 << 40))?.unwrap_or(100),
            ),
            "caught-up" => Condition::CaughtUp(self.group()?),
            "commits" => Condition::Commits { group: self.unused_group()?, topic: self.topic()? },
            "no-offsets" => Condition::NoOffsets {
                group: super::name(table.required("group")?)?.into(),
                topic: self.topic()?,
            },
            "injected" => client_faults::injected(table, plan)?,
            "written" => expectations::written(table, plan)?,
            "processed" => expectations::processed(table, plan)?,
            "running" => Condition::Running(self.nodes()?),
            "exited" => Condition::Exited(self.nodes()?),
            "log" => Condition::Log(self.nodes()?, self.text("contains")?),
            "output" => Condition::Output(self.application()?, self.text("contains")?),
            "finished" => Condition::Finished(self.application()?),
            "command" => Condition::Command(command(table.required("command")?)?),
            _ => {
                return Err(
                    field.invalid(format!("unknown condition {name:?}; the conditions are {CONDITIONS}"))
                );
            }
        })
    }

    fn partition_state(&self) -> Result<PartitionState> {
        let Self { table, plan } = *self;
        let leader = |field: Field<'_>| match field.as_text() {
            Some("preferred") => Ok(Leader::Preferred),
            Some(_) => Err(field.expected("a node id or \"preferred\"")),
            None => node_id(field, plan).map(Leader::Node),
        };
        let state = PartitionState {
            leader: table.optional("leader", leader)?,
            replicas: table.optional("replicas", |field| node_ids(field, plan))?,
            isr: table.optional("isr", |field| node_ids(field, plan))?,
            min_isr: table.optional("min_isr", |field| field.integer(1..=plan.cluster.nodes.into()))?,
        };
        if state == PartitionState::default() {
            return Err(table.invalid("needs `leader`, `replicas`, `isr` or `min_isr`"));
        }
        Ok(state)
    }

    /// Reads the name of the consumer group that a step expects to catch up. Fails if no producer writes to the
    /// group's topic, because the group would have nothing to read.
    fn group(&self) -> Result<String> {
        let field = self.table.required("group")?;
        let group = self.defined_group()?;
        let is_written =
            |topic: &String| self.plan.producers.iter().any(|producer| producer.load.topic == *topic);
        match self
            .plan
            .consumers
            .iter()
            .any(|consumer| consumer.group == group && is_written(&consumer.topic))
        {
            true => Ok(group),
            false => Err(field.invalid(format!("the topic of {group} has no [[producer]]"))),
        }
    }

    /// Reads the name of a group that must have no consumers, because a non-empty group rejects commits from
    /// non-members.
    fn unused_group(&self) -> Result<String> {
        let field = self.table.required("group")?;
        let group = super::name(field)?;
        match self.plan.consumers.iter().any(|consumer| consumer.group == group) {
            true => Err(field.invalid(format!("{group} has a [[consumer]]; name another group"))),
            false => Ok(group.into()),
        }
    }
}
