//! CreateAcls. An ACL that exists already counts as created.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use metadata::METADATA_VERSION;
use metadata::MetadataImage;
use metadata::controller::{ApiError, Draft};
use uuid::Uuid;
use wire::records::metadata::AccessControlEntryRecord;

use super::{CHANGES_MAX, not_controller, too_many};
use crate::api::acls::security_disabled;
use crate::api::controller::ControllerNode;
use crate::api::controller::decisions::{self, Decision, Refuse};
use crate::network::{Answer, RequestContext};

/// The level of `metadata.version` from which every node supports CIDR ranges as ACL hosts: 4.4-IV1.
const CIDR_LEVEL: i16 = 32;

pub(in crate::api::controller) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: CreateAclsRequest,
) -> Answer<CreateAclsResponse> {
    if !node.authorization.is_enabled() {
        return refused(&request, &security_disabled()).into();
    }
    if request.creations.len() > CHANGES_MAX {
        return refused(&request, &too_many()).into();
    }
    decisions::handle(node, context, request).await
}

/// The response with the same error for every ACL.
pub(in crate::api::controller) fn refused(
    request: &CreateAclsRequest,
    refusal: &ApiError,
) -> CreateAclsResponse {
    CreateAclsResponse::default().with_results(vec![result(Some(refusal)); request.creations.len()])
}

impl Decision for CreateAclsRequest {
    const WITHOUT_ROOM: Option<Refuse<Self>> = Some(refused);

    fn decide(self, draft: &mut Draft<'_>) -> CreateAclsResponse {
        let checked: Vec<_> = self.creations.iter().map(|creation| check(draft.image(), creation)).collect();
        let new = new_ones(draft.image(), checked.iter().flatten());
        for (acl, id) in new.into_iter().zip(adjacent_ids()) {
            draft.push(AccessControlEntryRecord { id, ..acl });
        }
        CreateAclsResponse::default()
            .with_results(checked.iter().map(|acl| result(acl.as_ref().err())).collect())
    }

    fn elsewhere(&self) -> CreateAclsResponse {
        refused(self, &not_controller())
    }
}

/// Generates ACL ids that sort next to each other, from a random base. The metadata image keeps ACLs in a
/// copy-on-write tree ordered by id. Adjacent ids go into the same few tree nodes, whereas fully random ids would
/// make each insertion copy a different node.
fn adjacent_ids() -> impl Iterator<Item = Uuid> {
    let base = wire::ids::random_uuid().as_u128();
    (0..).map(move |number: u128| Uuid::from_u128(base ^ number))
}

/// Validates an ACL and returns its metadata record, with a nil id.
fn check(image: &MetadataImage, creation: &AclCreation) -> Result<AccessControlEntryRecord, ApiError> {
    let acl = AccessControlEntryRecord {
        id: Uuid::nil(),
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.to_string(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    };
    if acl.host.contains('/') && image.feature(METADATA_VERSION) < CIDR_LEVEL {
        let message = "a host in CIDR notation needs metadata.version 4.4-IV1 or later";
        return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
    }
    security::acl::validate(&acl)
        .map_err(|error| ApiError::new(ResponseError::InvalidRequest, error.to_string()))?;
    Ok(acl)
}

/// The distinct ACLs among `requested` that the image does not have.
fn new_ones<'a>(
    image: &'a MetadataImage,
    requested: impl Iterator<Item = &'a AccessControlEntryRecord>,
) -> Vec<AccessControlEntryRecord> {
    let content = |acl: &'a AccessControlEntryRecord| {
        let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
        (codes, &acl.resource_name, &acl.principal, &acl.host)
    };
    let mut new: BTreeMap<_, _> = requested.map(|acl| (content(acl), acl)).collect();
    new.retain(|wanted, acl| {
        let similar = image.acls_with(Some(&acl.resource_name), Some(&acl.principal), Some(&acl.host));
        similar.into_iter().all(|existing| content(existing) != *wanted)
    });
    new.into_values().cloned().collect()
}

fn result(refusal: Option<&ApiError>) -> AclCreationResult {
    AclCreationResult::default()
        .with_error_code(refusal.map_or(0, |refusal| refusal.error.code()))
        .with_error_message(refusal.and_then(ApiError::text))
}
