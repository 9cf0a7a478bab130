//! Selects ACLs for DescribeAcls and DeleteAcls.

use wire::records::metadata::AccessControlEntryRecord;

use super::patterns::WILDCARD;
use super::{Operation, PatternType, Permission, ResourceType};

/// An ACL filter, with enums as protocol codes. A string field that is `None` matches any value.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    /// A [`ResourceType`], or [`ANY`](Self::ANY).
    pub resource_type: i8,
    /// The resource name.
    pub resource_name: Option<&'a str>,
    /// A [`PatternType`], [`ANY`](Self::ANY) or [`MATCH`](Self::MATCH).
    pub pattern_type: i8,
    /// The principal, compared as text.
    pub principal: Option<&'a str>,
    /// The host, compared as text.
    pub host: Option<&'a str>,
    /// An [`Operation`], or [`ANY`](Self::ANY).
    pub operation: i8,
    /// A [`Permission`], or [`ANY`](Self::ANY).
    pub permission_type: i8,
}

impl AclFilter<'_> {
    /// The number that matches every value of its field.
    pub const ANY: i8 = 1;
    /// The pattern type that selects the ACLs which apply to the named resource.
    pub const MATCH: i8 = 2;

    /// Whether all of the filter's enum codes are known.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (self.resource_type == Self::ANY || ResourceType::from_code(self.resource_type).is_some())
            && ([Self::ANY, Self::MATCH].contains(&self.pattern_type)
                || PatternType::from_code(self.pattern_type).is_some())
            && (self.operation == Self::ANY || Operation::from_code(self.operation).is_some())
            && (self.permission_type == Self::ANY || Permission::from_code(self.permission_type).is_some())
    }

    /// Whether the filter matches `acl`.
    #[must_use]
    pub fn matches(&self, acl: &AccessControlEntryRecord) -> bool {
        [Self::ANY, acl.resource_type].contains(&self.resource_type)
            && [Self::ANY, Self::MATCH, acl.pattern_type].contains(&self.pattern_type)
            && [Self::ANY, acl.operation].contains(&self.operation)
            && [Self::ANY, acl.permission_type].contains(&self.permission_type)
            && self.resource_name.is_none_or(|name| self.matches_name(name, acl))
            && self.principal.is_none_or(|principal| principal == acl.principal)
            && self.host.is_none_or(|host| host == acl.host)
    }

    fn matches_name(&self, name: &str, acl: &AccessControlEntryRecord) -> bool {
        match (self.pattern_type, PatternType::from_code(acl.pattern_type)) {
            (Self::MATCH, Some(PatternType::Prefixed)) => name.starts_with(&acl.resource_name),
            (Self::MATCH, _) => [name, WILDCARD].contains(&acl.resource_name.as_str()),
            _ => name == acl.resource_name,
        }
    }
}
