//! ShareAcknowledge: what a member of a share group says of records, without asking for more.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt as _;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareAcknowledgeResponse as Response;
use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, PartitionData, ShareAcknowledgeTopicResponse,
};
use wire::ids::TopicId;
use wire::share::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use super::{Asked, Given, GivenBatch, abandon, by_topic, member};
use crate::api::broker::Broker;
use crate::network::{Answer, RequestContext};
use crate::share::SessionAction;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Answer<ShareAcknowledgeResponse> {
    let (broker, peer) = (Arc::clone(broker), context.peer);
    let answer = async move {
        let acquisition_lock_timeout_ms =
            broker.shares.lock_ms(request.body.group_id.as_ref().map_or("", |id| id));
        ShareAcknowledgeResponse {
            body: acknowledge(&broker, peer, request).await,
            acquisition_lock_timeout_ms,
        }
    };
    Answer::Later(answer.boxed())
}

async fn acknowledge(broker: &Broker, peer: SocketAddr, request: ShareAcknowledgeRequest) -> Response {
    let request = request.body;
    let given = request.topics.into_iter().flat_map(|topic| {
        let id = TopicId(topic.topic_id);
        topic.partitions.into_iter().map(move |partition| {
            let batches = partition.acknowledgement_batches.into_iter().map(|batch| GivenBatch {
                first: batch.first_offset,
                last: batch.last_offset,
                types: batch.acknowledge_types,
            });
            Given { partition: (id, partition.partition_index), batches: batches.collect() }
        })
    });
    let asked = Asked {
        peer,
        member: member(request.group_id, request.member_id),
        epoch: request.share_session_epoch,
        given: given.collect(),
        forgotten: Vec::new(),
    };
    if asked.epoch == 0 {
        let error_code = ResponseError::InvalidShareSessionEpoch.code();
        return Response::default().with_error_code(error_code);
    }
    let turn = match asked.begin(broker, false).await {
        Ok(turn) => turn,
        Err(error) => return Response::default().with_error_code(error.code()),
    };
    let outcomes = asked.acknowledge(broker).await;
    if let SessionAction::End(partitions) = turn {
        abandon(broker, &asked.member, &partitions).await;
    }
    let topic = |topic: TopicId| ShareAcknowledgeTopicResponse::default().with_topic_id(topic.0);
    let topics = by_topic(outcomes, topic, |topic, index, outcome| {
        let nobody = LeaderIdAndEpoch::default().with_leader_id(-1).with_leader_epoch(-1);
        topic.partitions.push(
            PartitionData::default()
                .with_partition_index(index)
                .with_current_leader(nobody)
                .with_error_code(outcome.map_or_else(|error| error.code(), |()| 0)),
        );
    });
    Response::default().with_responses(topics)
}
