//! ConsumerGroupHeartbeat: membership and assignment in a consumer group (KIP-848).

use std::sync::Arc;

use coordinator::group::{ConsumerHeartbeat, TopicFilter, is_blank};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use security::acl::Operation::Describe;
use security::acl::Resource;

use super::{await_write, client};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let refused = |error: ResponseError, message: &'static str| {
        let message = (!message.is_empty()).then(|| StrBytes::from_static_str(message));
        ConsumerGroupHeartbeatResponse::default().with_error_code(error.code()).with_error_message(message)
    };
    if broker.metadata.borrow().image.feature("group.version") < 1 {
        return refused(
            ResponseError::UnsupportedVersion,
            "The consumer protocol needs the feature level group.version=1.",
        );
    }
    if let Some(fault) = fault(&request, context.api_version) {
        return refused(ResponseError::InvalidRequest, fault);
    }
    if request.member_id.is_empty() {
        request.member_id = uuid::Uuid::new_v4().to_string().into();
    }
    let group_id = request.group_id.clone();
    let client = client(context);
    let filter = describable_topics(broker, context);
    let step = |groups: &mut coordinator::group::Groups, reply, now| {
        groups.consumer_heartbeat_with(ConsumerHeartbeat { request, client, reply }, filter, now);
    };
    let response = await_write(broker, broker.coordinators.ask_groups(&group_id, step)).await;
    response.unwrap_or_else(|error| refused(error, ""))
}

/// Returns a filter that keeps only the topics which the client may describe. The group stores the filter to resolve
/// regex subscriptions later, so it checks the ACLs that are current at each call.
fn describable_topics(broker: &Broker, context: &RequestContext) -> TopicFilter {
    if !broker.authorization.is_enabled() {
        return TopicFilter::default();
    }
    // Drop the client id: it points into the request buffer, and would keep the whole buffer in memory.
    let context = RequestContext { client_id: None, ..context.clone() };
    let authorization = broker.authorization.clone();
    TopicFilter::new(move |names| {
        let access = authorization.access(&context);
        names.retain(|name| access.allows_quietly(Describe, Resource::topic(name.as_str())));
    })
}

/// The reason why a request is invalid, if it is.
fn fault(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Option<&'static str> {
    let subscribes = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    let joins = request.member_epoch == 0;
    let needs_member_id = version >= 1 || request.member_epoch > 0 || request.member_epoch == -1;
    if needs_member_id && is_blank(Some(&request.member_id)) {
        Some("MemberId can't be empty.")
    } else if is_blank(Some(&request.group_id)) {
        Some("GroupId can't be empty.")
    } else if is_blank(request.instance_id.as_ref()) {
        Some("InstanceId can't be empty.")
    } else if is_blank(request.rack_id.as_ref()) {
        Some("RackId can't be empty.")
    } else if request.member_epoch == -2 && request.instance_id.is_none() {
        Some("InstanceId can't be null.")
    } else if joins && request.rebalance_timeout_ms == -1 {
        Some("RebalanceTimeoutMs must be provided in first request.")
    } else if joins && !owns_nothing {
        Some("TopicPartitions must be empty when (re-)joining.")
    } else if joins && !subscribes {
        Some("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
    } else if request.member_epoch < -2 {
        Some("MemberEpoch is invalid.")
    } else {
        None
    }
}
