//! The indexed authorizer agrees with a linear scan of all ACLs, after any sequence of additions and removals.

use proptest::prelude::*;
use proptest::sample::select;
use security::acl::Operation::{All, Describe, Read, Write};

use super::*;

fn any_acl() -> impl Strategy<Value = AccessControlEntryRecord> {
    let permission = select(&[Permission::Allow, Permission::Allow, Permission::Deny][..]);
    let principal = select(&["User:alice", "User:bob", "User:*"][..]);
    (permission, select(&[All, Read, Write, Describe][..]), r"[ab]{1,3}\+?|\*", principal).prop_map(
        |(permission, operation, name, principal)| AccessControlEntryRecord {
            principal: principal.to_owned(),
            ..acl(permission, operation, &name)
        },
    )
}

fn scan(
    acls: &[AccessControlEntryRecord],
    allows_unprotected: bool,
    operation: Operation,
    name: &str,
) -> bool {
    let applies = |acl: &&AccessControlEntryRecord| match PatternType::from_code(acl.pattern_type).unwrap() {
        PatternType::Literal => acl.resource_name == name || acl.resource_name == "*",
        PatternType::Prefixed => name.starts_with(&acl.resource_name),
    };
    let has = |permission: Permission, operations: &[Operation]| {
        acls.iter().filter(applies).filter(|acl| acl.principal != "User:bob").any(|acl| {
            acl.permission_type == permission.code() && operations.iter().any(|it| it.code() == acl.operation)
        })
    };
    let allowing =
        if operation == Describe { vec![All, Read, Write, Describe] } else { vec![All, operation] };
    let is_unprotected = allows_unprotected && !acls.iter().any(|acl| applies(&acl));
    is_unprotected || (has(Permission::Allow, &allowing) && !has(Permission::Deny, &[All, operation]))
}

proptest! {
    #[test]
    fn the_index_agrees_with_a_scan(
        kept in prop::collection::vec(any_acl(), 0..8),
        removed in prop::collection::vec(any_acl(), 0..8),
        allows_unprotected: bool,
        name in "[ab]{0,4}",
    ) {
        let mut authorizer = authorizer(allows_unprotected, &[removed.as_slice(), &kept].concat());
        // A second removal must not make a resource look unprotected.
        removed.iter().chain(removed.iter().step_by(2)).for_each(|acl| authorizer.remove(acl));
        for operation in [Read, Write, Describe] {
            let allowed = allows(&authorizer, ("User:alice", "10.0.0.1"), operation, &name);
            prop_assert_eq!(allowed, scan(&kept, allows_unprotected, operation, &name));
        }
    }
}
