//! Validates a new ACL.

use wire::records::metadata::AccessControlEntryRecord;

use super::host::HostPattern;
use super::{Operation, PatternType, Permission, Resource, ResourceType};
use crate::Principal;

/// The maximum length of a string field in an ACL. Old versions of the ACL APIs cannot encode a longer string in a
/// response.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// The reason why an ACL cannot be created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    /// An enum code is unknown, or is valid only in a filter.
    #[error("{1} is not a valid {0} for an ACL")]
    Code(&'static str, i8),
    /// A string field is empty or too long.
    #[error("the {0} must have 1 to {TEXT_BYTES_MAX} bytes")]
    Length(&'static str),
    /// The cluster resource is not named `kafka-cluster`.
    #[error("the name of the cluster resource must be kafka-cluster")]
    ClusterName,
    /// The principal has no type.
    #[error("`{0}` is not a principal: write TYPE:NAME, such as User:alice")]
    Principal(String),
    /// The host contains a slash, but is not valid CIDR notation.
    #[error("`{0}` is not a network in CIDR notation, such as 10.1.0.0/16 or 2001:db8::/32")]
    Network(String),
}

/// Parses `TYPE:NAME`. The name may contain colons.
#[must_use]
pub fn parse_principal(text: &str) -> Option<Principal> {
    let (kind, name) = text.split_once(':')?;
    Some(Principal { kind: kind.into(), name: name.into() })
}

/// Checks an ACL before it is stored.
///
/// # Errors
/// At the first field that is invalid.
pub fn validate(acl: &AccessControlEntryRecord) -> Result<(), InvalidAcl> {
    let kind = ResourceType::from_code(acl.resource_type)
        .ok_or(InvalidAcl::Code("resource type", acl.resource_type))?;
    PatternType::from_code(acl.pattern_type).ok_or(InvalidAcl::Code("pattern type", acl.pattern_type))?;
    Operation::from_code(acl.operation).ok_or(InvalidAcl::Code("operation", acl.operation))?;
    Permission::from_code(acl.permission_type).ok_or(InvalidAcl::Code("permission", acl.permission_type))?;
    let texts = [("resource name", &acl.resource_name), ("principal", &acl.principal), ("host", &acl.host)];
    if let Some((field, _)) = texts.iter().find(|(_, text)| !(1..=TEXT_BYTES_MAX).contains(&text.len())) {
        return Err(InvalidAcl::Length(field));
    }
    if kind == ResourceType::Cluster && acl.resource_name != Resource::CLUSTER.name {
        return Err(InvalidAcl::ClusterName);
    }
    parse_principal(&acl.principal).ok_or_else(|| InvalidAcl::Principal(acl.principal.clone()))?;
    if acl.host.contains('/') && HostPattern::network(&acl.host).is_none() {
        return Err(InvalidAcl::Network(acl.host.clone()));
    }
    Ok(())
}
