//! CreateDelegationToken.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use security::Principal;
use security::acl::{Operation, Resource, ResourceType};

use crate::api::controller::ControllerNode;
use crate::api::tokens::{TokenChange as _, check_sender, created_for, owner};
use crate::network::RequestContext;

pub(in crate::api) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    create(node, context, &request).await.unwrap_or_else(|error| request.refuse(context, error))
}

async fn create(
    node: &ControllerNode,
    context: &RequestContext,
    request: &CreateDelegationTokenRequest,
) -> Result<CreateDelegationTokenResponse, ResponseError> {
    check_sender(context)?;
    let owner = owner(request, context);
    let owner_name = owner.to_string();
    let resource = Resource::new(ResourceType::User, &owner_name);
    if owner != context.principal
        && !node.authorization.access(context).allows(Operation::CreateTokens, resource)
    {
        return Err(ResponseError::DelegationTokenAuthorizationFailed);
    }
    let (key, operation) = super::begin(node, context)?;
    let renewers = request.renewers.iter().map(|renewer| Principal {
        kind: renewer.principal_type.as_str().into(),
        name: renewer.principal_name.as_str().into(),
    });
    let (renewers, lifetime_ms): (Vec<_>, _) = (renewers.collect(), request.max_lifetime_ms);
    let response = created_for(&owner, context);
    let created = node
        .controller
        .decide_if_it_fits(move |draft| operation.create(draft, &owner, &renewers, lifetime_ms));
    let token =
        created.await.map_err(|_| ResponseError::NotController)?.map_err(|refusal| refusal.error)??;
    Ok(response
        .with_issue_timestamp_ms(token.issue_timestamp)
        .with_expiry_timestamp_ms(token.expiration_timestamp)
        .with_max_timestamp_ms(token.max_timestamp)
        .with_hmac(key.hmac(&token.token_id).into())
        .with_token_id(token.token_id.into()))
}
