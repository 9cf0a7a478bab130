//! The ACLs that can be created, and the ACLs that a filter selects.

use security::acl::{AclFilter, InvalidAcl, validate};

use super::*;

#[test]
fn an_invalid_acl_is_refused_with_its_fault() {
    let check = |change: &dyn Fn(&mut AccessControlEntryRecord)| {
        let mut acl = acl(Permission::Allow, Operation::Read, "t");
        change(&mut acl);
        validate(&acl)
    };
    assert_eq!(check(&|acl| acl.host = "2001:db8::/32".into()), Ok(()));
    assert_eq!(check(&|acl| acl.operation = AclFilter::ANY), Err(InvalidAcl::Code("operation", 1)));
    assert_eq!(check(&|acl| acl.pattern_type = AclFilter::MATCH), Err(InvalidAcl::Code("pattern type", 2)));
    assert_eq!(check(&|acl| acl.resource_name.clear()), Err(InvalidAcl::Length("resource name")));
    assert_eq!(check(&|acl| acl.host = "x".repeat(40_000)), Err(InvalidAcl::Length("host")));
    assert_eq!(check(&|acl| acl.resource_type = ResourceType::Cluster.code()), Err(InvalidAcl::ClusterName));
    assert_eq!(check(&|acl| acl.principal = "alice".into()), Err(InvalidAcl::Principal("alice".into())));
    for host in ["10.0.0.0/33", "10.0.0/8", "256.0.0.0/8", "::/129", "/", "10.0.0.0/+8", "host/8"] {
        assert_eq!(check(&|acl| acl.host = host.into()), Err(InvalidAcl::Network(host.into())));
    }
}

#[test]
fn a_filter_selects_by_its_pattern_type() {
    let acls =
        ["ab", "ab+", "a+", "*", "b"].map(|name| (name, acl(Permission::Allow, Operation::Read, name)));
    let any = AclFilter {
        resource_type: AclFilter::ANY,
        resource_name: Some("ab"),
        pattern_type: AclFilter::ANY,
        principal: None,
        host: None,
        operation: AclFilter::ANY,
        permission_type: AclFilter::ANY,
    };
    let select = |filter: AclFilter<'_>| -> Vec<_> {
        assert!(filter.is_valid());
        acls.iter().filter(|(_, acl)| filter.matches(acl)).map(|(name, _)| *name).collect()
    };
    assert_eq!(select(any), ["ab", "ab+"]);
    assert_eq!(select(AclFilter { pattern_type: PatternType::Literal.code(), ..any }), ["ab"]);
    assert_eq!(select(AclFilter { pattern_type: AclFilter::MATCH, ..any }), ["ab", "ab+", "a+", "*"]);
    assert_eq!(select(AclFilter { resource_name: None, ..any }).len(), 5);
    assert!(select(AclFilter { principal: Some("User:*"), ..any }).is_empty());
    assert!(select(AclFilter { operation: Operation::All.code(), ..any }).is_empty());
    assert!(!AclFilter { operation: 0, ..any }.is_valid());
}
