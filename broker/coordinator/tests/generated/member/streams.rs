//! The heartbeats of streams groups (KIP-1071). Each source topic has a subtopology of the same name.

use coordinator::group::{Client, Groups, StreamsHeartbeat, Topics, check_streams_heartbeat};
use coordinator::journal::Reply;
use kafka_protocol::ResponseError;
use wire::messages::streams::StreamsGroupHeartbeatResponse;

use super::{Pending, Process, REBALANCE_MS, check_code};
use crate::generated::plan::TopicSet;
use crate::generated::topics;
use crate::protocols::streams::{beat, join, reading};

pub(super) const SOURCES: TopicSet = 0b11;

impl Process {
    pub(super) fn send_streams(&mut self, groups: &mut Groups) {
        let mut request = match self.epoch {
            0 => join(&self.id, topics::names(SOURCES).map(|name| reading(name, &[name])).collect()),
            epoch => beat(&self.id, epoch),
        };
        request.instance_id = self.instance_id.clone();
        if !self.is_known {
            request.rebalance_timeout_ms = REBALANCE_MS;
        }
        if !self.is_known || !self.has_reported {
            request.active_tasks = Some(self.tasks.clone());
            request.standby_tasks = Some(Vec::new());
            request.warmup_tasks = Some(Vec::new());
        }
        check_streams_heartbeat(&request).expect("a valid heartbeat");

        let (reply, response) = Reply::channel();
        let heartbeat = StreamsHeartbeat { request, version: 1, client: Client::default(), reply };
        groups.streams_heartbeat(heartbeat, self.sent_at);
        self.pending = Some(Pending::Streams(response));
    }

    pub(super) fn handle_streams(
        &mut self,
        response: StreamsGroupHeartbeatResponse,
        cluster: &dyn Topics,
    ) -> Result<(), ResponseError> {
        check_code(response.error_code)?;
        self.confirm(response.member_epoch, None);
        if let Some(tasks) = response.active_tasks {
            self.tasks = tasks;
            self.has_reported = false;
        }
        // Resolve the tasks' input topics by name each time, because a task keeps running if its topic is
        // recreated.
        let inputs =
            self.tasks.iter().flat_map(|ids| topics::resolve(&ids.subtopology_id, &ids.partitions, cluster));
        self.owned = inputs.collect();
        Ok(())
    }
}
