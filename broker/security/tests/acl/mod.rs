//! The authorizer, the validation of ACLs, and ACL filters.

mod decisions;
mod model;
mod requests;

use security::acl::{
    Authorizer, Operation, PatternType, Permission, Requester, Resource, ResourceType, parse_principal,
};
use uuid::Uuid;
use wire::records::metadata::AccessControlEntryRecord;

/// Builds a topic ACL for `User:alice` from any host. A `name` that ends with `+` gives a prefixed pattern instead of
/// a literal one.
fn acl(permission: Permission, operation: Operation, name: &str) -> AccessControlEntryRecord {
    let prefix = name.strip_suffix('+');
    AccessControlEntryRecord {
        id: Uuid::new_v4(),
        resource_type: ResourceType::Topic.code(),
        resource_name: prefix.unwrap_or(name).to_owned(),
        pattern_type: prefix.map_or(PatternType::Literal, |_| PatternType::Prefixed).code(),
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: operation.code(),
        permission_type: permission.code(),
    }
}

fn authorizer(allows_unprotected: bool, acls: &[AccessControlEntryRecord]) -> Authorizer {
    let mut authorizer = Authorizer::new(parse_principal("User:root"), allows_unprotected);
    acls.iter().for_each(|acl| authorizer.insert(acl));
    authorizer
}

fn allows(
    authorizer: &Authorizer,
    (principal, host): (&str, &str),
    operation: Operation,
    topic: &str,
) -> bool {
    let requester =
        Requester { principal: &parse_principal(principal).unwrap(), host: host.parse().unwrap() };
    authorizer.authorize(requester, operation, Resource::topic(topic)).is_allowed()
}
