//! Leaders of partitions, of groups and of the controller quorum.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, ElectLeadersRequest, FindCoordinatorRequest};

use super::committed::{FETCH_VERSION, fetch_request};
use super::topics::{TIMEOUT_MS, name, text};
use super::{Operator, OperatorError, check_error_code};

/// The controller quorum as its leader describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuorumView {
    /// The active controller.
    pub leader: i32,
    /// The active controller's leader epoch.
    pub epoch: i32,
    /// The voters whose logs end below the high watermark.
    pub lagging: Vec<i32>,
}

impl Operator {
    /// Describes the controller quorum.
    ///
    /// # Errors
    /// When no broker responds or no controller is active.
    pub fn quorum(&self) -> Result<QuorumView, OperatorError> {
        let topic = TopicData::default()
            .with_topic_name(name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let response = self.call_any(&DescribeQuorumRequest::default().with_topics(vec![topic]), 0)?;
        let operation = || "describing the quorum".to_owned();
        check_error_code(operation, response.error_code, None)?;
        let log = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let code = log.as_ref().map_or(ResponseError::UnknownTopicOrPartition.code(), |log| log.error_code);
        check_error_code(operation, code, None)?;
        let log = log.unwrap_or_default();
        let lagging = log.current_voters.iter().filter(|voter| voter.log_end_offset < log.high_watermark);
        let lagging = lagging.map(|voter| voter.replica_id.0).collect();
        Ok(QuorumView { leader: log.leader_id.0, epoch: log.leader_epoch, lagging })
    }

    /// Elects the preferred replica of every partition where that replica is in sync.
    ///
    /// # Errors
    /// When no broker responds or the whole request is refused.
    pub fn elect_preferred_leaders(&self) -> Result<(), OperatorError> {
        let request = ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(TIMEOUT_MS);
        check_error_code(|| "electing preferred leaders".into(), self.call_any(&request, 2)?.error_code, None)
    }

    /// The broker that coordinates `group`.
    pub(crate) fn group_coordinator(&self, group: &str) -> Result<i32, OperatorError> {
        let response = self.call_any(&FindCoordinatorRequest::default().with_key(text(group)), 3)?;
        check_error_code(|| format!("finding the coordinator of {group}"), response.error_code, None)?;
        Ok(response.node_id.0)
    }

    /// Sends a Fetch for `offset` to `node` and returns the error code, if any. The request is sent directly because
    /// client libraries retry most fetch errors without reporting them.
    ///
    /// # Errors
    /// When that broker does not respond.
    pub fn fetch_error(
        &self,
        node: i32,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Option<ResponseError>, OperatorError> {
        let request = fetch_request(topic, partition, offset, 1 << 20);
        let response = self.call_node(node, &request, FETCH_VERSION)?;
        let codes =
            response.responses.iter().flat_map(|topic| &topic.partitions).map(|found| found.error_code);
        Ok(codes.chain([response.error_code]).find_map(ResponseError::try_from_code))
    }
}
