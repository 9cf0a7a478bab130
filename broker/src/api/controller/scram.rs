//! The SCRAM credential APIs on a controller.

use std::sync::Arc;

use kafka_protocol::messages::*;
use metadata::controller::Draft;

use super::ControllerNode;
use super::decisions::{Decision, Refuse};
use super::refusals::not_controller;
use crate::credentials::users;
use crate::network::RequestContext;

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    users::describe(&node.committed_image(), &request)
}

impl Decision for AlterUserScramCredentialsRequest {
    const WITHOUT_ROOM: Option<Refuse<Self>> = Some(users::refuse_alter);

    fn decide(self, draft: &mut Draft<'_>) -> AlterUserScramCredentialsResponse {
        users::alter(draft, &self)
    }

    fn elsewhere(&self) -> AlterUserScramCredentialsResponse {
        users::refuse_alter(self, &not_controller())
    }
}
