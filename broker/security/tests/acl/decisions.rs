//! The rules of `StandardAuthorizer`, one by one.

use security::acl::Operation::*;
use security::acl::Permission::{Allow, Deny};

use super::*;

const ALICE: (&str, &str) = ("User:alice", "10.1.2.3");
const BOB: (&str, &str) = ("User:bob", "10.1.2.3");

#[test]
fn names_match_literally_by_prefix_or_by_wildcard() {
    for (pattern, name, expected) in [
        ("a", "a", true),
        ("a", "ab", false),
        ("a+", "a", true),
        ("a+", "ab", true),
        ("ab+", "a", false),
        ("*", "x", true),
        ("*+", "x", false),
        ("a*", "ab", false),
        ("a+", "\u{e4}b", false),
    ] {
        let authorizer = authorizer(false, &[acl(Allow, Read, pattern)]);
        assert_eq!(allows(&authorizer, ALICE, Read, name), expected, "{pattern} {name}");
        assert!(!allows(&authorizer, BOB, Read, name));
    }
}

#[test]
fn a_denial_wins_except_over_a_super_user() {
    let everyone = AccessControlEntryRecord { principal: "User:*".into(), ..acl(Deny, All, "sec+") };
    let authorizer = authorizer(true, &[acl(Allow, All, "secret"), everyone]);
    assert!(!allows(&authorizer, ALICE, Read, "secret"));
    assert!(!allows(&authorizer, ("Group:root", "::1"), Read, "secret"));
    assert!(allows(&authorizer, ("User:root", "::1"), Read, "secret"));
}

#[test]
fn only_an_acl_that_allows_implies_other_operations() {
    for (given, implied) in [
        (Read, Describe),
        (Write, Describe),
        (Delete, Describe),
        (Alter, Describe),
        (AlterConfigs, DescribeConfigs),
    ] {
        assert!(allows(&authorizer(false, &[acl(Allow, given, "t")]), ALICE, implied, "t"));
        assert!(!allows(&authorizer(false, &[acl(Allow, implied, "t")]), ALICE, given, "t"));
        assert!(allows(
            &authorizer(false, &[acl(Allow, All, "t"), acl(Deny, given, "t")]),
            ALICE,
            implied,
            "t"
        ));
    }
    assert!(!allows(&authorizer(false, &[acl(Allow, Create, "t")]), ALICE, Describe, "t"));
}

#[test]
fn a_resource_is_open_to_everyone_only_while_it_has_no_acl() {
    let first = acl(Deny, Write, "t+");
    let mut authorizer = authorizer(true, std::slice::from_ref(&first));
    assert!(allows(&authorizer, BOB, Read, "other"));
    assert!(!allows(&authorizer, BOB, Read, "topic"));
    authorizer.remove(&first);
    assert!(allows(&authorizer, BOB, Read, "topic"));
}

/// Guards against Kafka's CVE-2024-27309, in which removing an ACL disabled other ACLs of the same resource.
#[test]
fn removing_an_acl_leaves_the_others_of_its_resource() {
    let acls = [acl(Allow, All, "t"), acl(Deny, Read, "t"), acl(Deny, Write, "t")];
    let mut authorizer = authorizer(true, &acls);
    authorizer.remove(&acls[1]);
    assert!(allows(&authorizer, ALICE, Read, "t"));
    assert!(!allows(&authorizer, ALICE, Write, "t"));
    assert!(!allows(&authorizer, BOB, Read, "t"));
}

#[test]
fn hosts_match_by_address_or_network() {
    for (host, client, expected) in [
        ("10.1.2.3", "10.1.2.3", true),
        ("10.1.2.3", "::ffff:10.1.2.3", true),
        ("10.1.2.3", "10.1.2.30", false),
        ("10.1.2.77/24", "10.1.2.255", true),
        ("10.1.2.0/24", "10.1.3.0", false),
        ("010.001.2.3/32", "10.1.2.3", true),
        ("0.0.0.0/0", "192.0.2.1", true),
        ("0.0.0.0/0", "::1", false),
        ("::/0", "10.1.2.3", false),
        ("2001:db8::/32", "2001:db8:1::1", true),
        ("2001:db8::/32", "2001:db9::1", false),
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("::1", "::1", false),
        ("localhost", "127.0.0.1", false),
    ] {
        let acls = [AccessControlEntryRecord { host: host.into(), ..acl(Allow, Read, "t") }];
        assert_eq!(
            allows(&authorizer(false, &acls), ("User:alice", client), Read, "t"),
            expected,
            "{host} {client}"
        );
    }
}

#[test]
fn an_operation_is_allowed_by_type_unless_denials_cover_all_that_is_allowed() {
    let principal = parse_principal(ALICE.0).unwrap();
    let alice = Requester { principal: &principal, host: ALICE.1.parse().unwrap() };
    for (allowed, denied, expected) in [
        ("ab", "x", true),
        ("ab", "ab", false),
        ("ab", "a+", false),
        ("ab+", "ab", true),
        ("ab+", "ab+", false),
        ("a+", "ab+", true),
        ("*", "h+", true),
        ("*", "*", false),
        ("a+", "*", false),
    ] {
        let authorizer = authorizer(false, &[acl(Allow, Write, allowed), acl(Deny, All, denied)]);
        assert_eq!(
            authorizer.authorize_by_type(alice, Write, ResourceType::Topic),
            expected,
            "{allowed} {denied}"
        );
        assert!(!authorizer.authorize_by_type(alice, Read, ResourceType::Topic));
    }
    assert!(authorizer(true, &[]).authorize_by_type(alice, Write, ResourceType::Topic));
}
