//! The parts of the delegation token APIs that brokers and controllers share.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use metadata::MetadataImage;
use security::Principal;
use security::acl::{Operation, Resource, ResourceType};
use security::sasl::{TokenKey, TokenSettings, parse_principal};
use wire::records::metadata::DelegationTokenRecord;

use super::policy::Access;
use crate::config::Properties;
use crate::network::RequestContext;

/// A request that changes a token.
pub(super) trait TokenChange: Request {
    fn refuse(&self, context: &RequestContext, error: ResponseError) -> Self::Response;
}

impl TokenChange for CreateDelegationTokenRequest {
    fn refuse(&self, context: &RequestContext, error: ResponseError) -> CreateDelegationTokenResponse {
        created_for(&owner(self, context), context)
            .with_error_code(error.code())
            .with_issue_timestamp_ms(-1)
            .with_expiry_timestamp_ms(-1)
            .with_max_timestamp_ms(-1)
    }
}

impl TokenChange for RenewDelegationTokenRequest {
    fn refuse(&self, _context: &RequestContext, error: ResponseError) -> RenewDelegationTokenResponse {
        RenewDelegationTokenResponse::default().with_error_code(error.code()).with_expiry_timestamp_ms(-1)
    }
}

impl TokenChange for ExpireDelegationTokenRequest {
    fn refuse(&self, _context: &RequestContext, error: ResponseError) -> ExpireDelegationTokenResponse {
        ExpireDelegationTokenResponse::default().with_error_code(error.code()).with_expiry_timestamp_ms(-1)
    }
}

/// Rejects anonymous clients. Also rejects clients that authenticated with a delegation token, so that they cannot
/// prolong their own access.
pub(super) fn check_sender(context: &RequestContext) -> Result<(), ResponseError> {
    let is_allowed = context.authentication.is_authenticated && !context.authentication.by_token;
    if is_allowed { Ok(()) } else { Err(ResponseError::DelegationTokenRequestNotAllowed) }
}

/// Returns the delegation token key and settings, or an error if tokens are disabled. Parse errors need no separate
/// handling, because the settings were validated at start-up.
pub(super) fn enabled(properties: &Properties) -> Result<(TokenKey, TokenSettings), ResponseError> {
    let settings = TokenSettings::read(properties).ok();
    settings
        .and_then(|settings| Some((settings.key.clone()?, settings)))
        .ok_or(ResponseError::DelegationTokenAuthDisabled)
}

pub(super) fn owner(request: &CreateDelegationTokenRequest, context: &RequestContext) -> Principal {
    match request.owner_principal_name.as_deref().filter(|name| !name.is_empty()) {
        Some(name) => Principal {
            kind: request.owner_principal_type.as_deref().unwrap_or("User").into(),
            name: name.into(),
        },
        None => context.principal.clone(),
    }
}

/// Builds a CreateDelegationToken response in which only the token's owner and requester are set.
pub(super) fn created_for(owner: &Principal, context: &RequestContext) -> CreateDelegationTokenResponse {
    let mut response = CreateDelegationTokenResponse::default();
    (response.principal_type, response.principal_name) = fields(owner);
    if context.api_version >= 3 {
        (response.token_requester_principal_type, response.token_requester_principal_name) =
            fields(&context.principal);
    }
    response
}

fn fields(principal: &Principal) -> (StrBytes, StrBytes) {
    (principal.kind.to_string().into(), principal.name.to_string().into())
}

/// Lists the tokens that belong to the sender or that an ACL allows the sender to describe. The response includes
/// their HMACs.
pub(super) fn describe(
    image: &MetadataImage,
    properties: &Properties,
    (context, access): (&RequestContext, &Access),
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let key = match check_sender(context).and_then(|()| enabled(properties)) {
        Ok((key, _)) => key,
        Err(error) => return DescribeDelegationTokenResponse::default().with_error_code(error.code()),
    };
    let wanted: Option<BTreeSet<_>> = request.owners.map(|owners| {
        owners.iter().map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name)).collect()
    });
    let sender = context.principal.to_string();
    let is_listed = |token: &DelegationTokenRecord| {
        let parties = || [&token.owner, &token.requester].into_iter().chain(&token.renewers);
        wanted.as_ref().is_none_or(|wanted| parties().any(|party| wanted.contains(party)))
            && (parties().any(|party| *party == sender)
                || access.allows_quietly(
                    Operation::Describe,
                    Resource::new(ResourceType::DelegationToken, &token.token_id),
                )
                || access.allows_quietly(
                    Operation::DescribeTokens,
                    Resource::new(ResourceType::User, &token.owner),
                ))
    };
    let listed = image.access().tokens.values().filter(|token| is_listed(token));
    let tokens = listed.map(|token| described(token, &key, context.api_version));
    DescribeDelegationTokenResponse::default().with_tokens(tokens.collect())
}

fn described(token: &DelegationTokenRecord, key: &TokenKey, version: i16) -> DescribedDelegationToken {
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = fields(&parse_principal(renewer));
        DescribedDelegationTokenRenewer::default().with_principal_type(kind).with_principal_name(name)
    });
    let mut described = DescribedDelegationToken::default()
        .with_issue_timestamp(token.issue_timestamp)
        .with_expiry_timestamp(token.expiration_timestamp)
        .with_max_timestamp(token.max_timestamp)
        .with_token_id(token.token_id.clone().into())
        .with_hmac(key.hmac(&token.token_id).into())
        .with_renewers(renewers.collect());
    (described.principal_type, described.principal_name) = fields(&parse_principal(&token.owner));
    if version >= 3 {
        (described.token_requester_principal_type, described.token_requester_principal_name) =
            fields(&parse_principal(&token.requester));
    }
    described
}
