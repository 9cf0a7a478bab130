//! Applies the `controller_mutation_rate` quota to CreateTopics, CreatePartitions and DeleteTopics (KIP-599).

use std::sync::Arc;

use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use metadata::controller::MutationBudget;

use super::ControllerNode;
use super::decisions::{self, Decision};
use crate::network::{Answer, RequestContext};
use crate::quotas::Quota;

/// A request that creates or deletes partitions.
pub(super) trait Mutation: Decision {
    /// The first version whose clients know THROTTLING_QUOTA_EXCEEDED.
    const STRICT_FROM: i16;
}

impl Mutation for CreateTopicsRequest {
    const STRICT_FROM: i16 = 6;
}

impl Mutation for CreatePartitionsRequest {
    const STRICT_FROM: i16 = 3;
}

impl Mutation for DeleteTopicsRequest {
    const STRICT_FROM: i16 = 5;
}

pub(super) async fn handle<R: Mutation>(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: R,
) -> Answer<R::Response>
where
    R::Response: Send,
{
    let meter = node.quotas.meter(&node.member.log().committed().borrow().image);
    let context = &RequestContext { throttle: context.throttle.with_meter(meter), ..context.clone() };
    let Some(account) = context.account(Quota::Mutations) else {
        return decisions::handle(node, context, request).await;
    };
    let is_strict = context.api_version >= R::STRICT_FROM;
    let throttle = context.throttle.clone();
    let decide = decisions::handle_with(node, request, move |request, draft| {
        let budget = MutationBudget { partitions: account.available(), is_strict };
        let (response, used) = draft.with_budget(budget, |draft| request.decide(draft));
        throttle.extend(account.charge(used));
        response
    });
    decide.await
}
