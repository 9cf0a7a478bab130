//! ShareAcknowledge: acknowledges records without fetching more.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt as _;
use kafka_protocol::ResponseError;
use tokio::time::Instant;
use wire::ids::{BrokerId, LeaderEpoch};
use wire::messages::{
    LeaderIdAndEpoch, ShareAcknowledgePartitionResponse, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};

use super::{COORDINATOR_TIMEOUT, SessionRequest, by_topic, current_leader, given, member};
use crate::api::broker::Broker;
use crate::api::broker::group::error_code;
use crate::api::policy::Access;
use crate::network::{Answer, RequestContext};
use crate::share::SessionAction;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Answer<ShareAcknowledgeResponse> {
    let access = broker.authorization.access(context);
    let broker = Arc::clone(broker);
    let peer = context.peer;
    let respond = async move {
        let acquisition_lock_timeout_ms =
            broker.shares.lock_ms(request.group_id.as_deref().unwrap_or_default());
        let response = ShareAcknowledgeResponse::default();
        match acknowledge(&broker, peer, access, request).await {
            Ok(responses) => ShareAcknowledgeResponse { responses, acquisition_lock_timeout_ms, ..response },
            Err(error) => ShareAcknowledgeResponse { error_code: error.code(), ..response },
        }
    };
    Answer::Later(respond.boxed())
}

async fn acknowledge(
    broker: &Broker,
    peer: SocketAddr,
    access: Access,
    request: ShareAcknowledgeRequest,
) -> Result<Vec<ShareAcknowledgeTopicResponse>, ResponseError> {
    let requested = SessionRequest {
        peer,
        access,
        member: member(request.group_id, request.member_id),
        epoch: request.share_session_epoch,
        given: given(request.topics),
        forgotten: Vec::new(),
        can_renew: request.is_renew_ack,
        deadline: Instant::now() + COORDINATOR_TIMEOUT,
    };
    if requested.epoch == 0 {
        return Err(ResponseError::InvalidShareSessionEpoch);
    }
    let turn = requested.begin(broker, false)?;
    let outcomes = requested.acknowledge(broker).await;
    if let SessionAction::End(partitions) = turn {
        requested.end(broker, partitions).await;
    }
    let topic = |topic_id| ShareAcknowledgeTopicResponse { topic_id, partitions: Vec::new() };
    Ok(by_topic(outcomes, topic, |topic, partition_index, outcome| {
        let leader = current_leader(error_code(outcome));
        topic.partitions.push(ShareAcknowledgePartitionResponse {
            partition_index,
            error_code: error_code(outcome),
            error_message: None,
            current_leader: LeaderIdAndEpoch {
                leader_id: BrokerId(leader),
                leader_epoch: LeaderEpoch(leader),
            },
        });
    }))
}
