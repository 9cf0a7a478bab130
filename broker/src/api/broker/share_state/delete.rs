//! DeleteShareGroupState: deletes the state of share partitions.

use std::sync::Arc;

use kafka_protocol::messages::delete_share_group_state_response::{DeleteStateResult, PartitionResult};
use kafka_protocol::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};

use super::{check_partition, is_empty, key};
use crate::api::broker::Broker;
use crate::join::join_all;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DeleteShareGroupStateRequest,
) -> DeleteShareGroupStateResponse {
    let group_id = &request.group_id;
    if is_empty(group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return DeleteShareGroupStateResponse::default();
    }
    let topics = request.topics.iter().map(async |topic| {
        let partitions = topic.partitions.iter().map(async |requested| {
            let key = key(group_id, topic.topic_id, requested.partition);
            let done = async {
                check_partition(broker, &key)?;
                broker
                    .coordinators
                    .ask_share_states(&key, |states, reply, now| {
                        states.delete(key.clone(), reply, now);
                    })
                    .await
            };
            let error_code = done.await.flatten().map_or_else(|error| error.code(), |()| 0);
            PartitionResult::default().with_partition(requested.partition).with_error_code(error_code)
        });
        let partitions = join_all(partitions).await;
        DeleteStateResult::default().with_topic_id(topic.topic_id).with_partitions(partitions)
    });
    DeleteShareGroupStateResponse::default().with_results(join_all(topics).await)
}
