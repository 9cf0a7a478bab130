//! Decides whether a principal may perform an operation on a resource.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use uuid::Uuid;
use wire::records::metadata::AccessControlEntryRecord;

use super::host::HostPattern;
use super::patterns::{Patterns, Rule, WILDCARD};
use super::{Operation, PatternType, Permission, Resource, ResourceType, parse_principal};
use crate::Principal;

/// The principal of an ACL that applies to every client, of whichever principal type.
const EVERYONE: &str = "User:*";
/// An arbitrary resource name, the same as Kafka's. To decide whether a client may use any resource of a type, the
/// authorizer first tries this name, which succeeds for super users, wildcard ACLs and
/// `allow.everyone.if.no.acl.found`.
const PROBE_NAME: &str = "hardcode";

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// Its principal.
    pub principal: &'a Principal,
    /// Its address.
    pub host: IpAddr,
}

/// The outcome of an authorization, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Allowed by `super.users`.
    SuperUser,
    /// Allowed by the ACL with this id.
    AllowedBy(Uuid),
    /// Allowed by `allow.everyone.if.no.acl.found`.
    Unprotected,
    /// Denied by the ACL with this id.
    DeniedBy(Uuid),
    /// Denied because no ACL allows it.
    NotAllowed,
}

impl Decision {
    /// Whether the operation may go ahead.
    #[must_use]
    pub const fn is_allowed(self) -> bool {
        matches!(self, Self::SuperUser | Self::AllowedBy(_) | Self::Unprotected)
    }
}

/// The ACLs of one resource type.
#[derive(Debug, Default)]
struct Acls {
    by_principal: HashMap<Principal, Patterns>,
    for_everyone: Patterns,
    /// The number of ACLs of all principals, used to check whether a resource has any ACL at all.
    counts: Patterns<usize>,
}

/// The indexed ACLs. The cost of a decision does not depend on the ACLs of other principals or resources.
#[derive(Debug, Default)]
pub struct Authorizer {
    super_users: HashSet<Principal>,
    allows_unprotected: bool,
    by_type: HashMap<ResourceType, Acls>,
}

impl Authorizer {
    /// An authorizer without ACLs. `allows_unprotected` is `allow.everyone.if.no.acl.found`.
    pub fn new(super_users: impl IntoIterator<Item = Principal>, allows_unprotected: bool) -> Self {
        Self { super_users: super_users.into_iter().collect(), allows_unprotected, by_type: HashMap::new() }
    }

    /// Adds an ACL. An ACL with an enum code from a later Kafka release can match no request, and is skipped.
    pub fn insert(&mut self, acl: &AccessControlEntryRecord) {
        let Some((kind, pattern, principal, rule)) = parse(acl) else { return };
        let acls = self.by_type.entry(kind).or_default();
        acls.counts.increment(pattern, &acl.resource_name);
        let own = match acl.principal.as_str() {
            EVERYONE => &mut acls.for_everyone,
            _ => acls.by_principal.entry(principal).or_default(),
        };
        own.insert(pattern, &acl.resource_name, rule);
    }

    /// Removes an ACL that was added before.
    pub fn remove(&mut self, acl: &AccessControlEntryRecord) {
        let Some((kind, pattern, principal, _)) = parse(acl) else { return };
        let acls = self.by_type.entry(kind).or_default();
        let mut removed = 0;
        if acl.principal == EVERYONE {
            removed = acls.for_everyone.remove(pattern, &acl.resource_name, acl.id);
        } else if let Some(own) = acls.by_principal.get_mut(&principal) {
            removed = own.remove(pattern, &acl.resource_name, acl.id);
            if own.is_empty() {
                acls.by_principal.remove(&principal);
            }
        }
        acls.counts.subtract(pattern, &acl.resource_name, removed);
    }

    /// Whether the principal is listed in `super.users`, and so bypasses all ACLs.
    #[must_use]
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
    }

    /// Authorizes one operation on one resource. A matching DENY ACL overrides all ALLOW ACLs.
    #[must_use]
    pub fn authorize(
        &self,
        requester: Requester<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision {
        if self.is_super_user(requester.principal) {
            return Decision::SuperUser;
        }
        let mut allowed = None;
        for rule in
            self.patterns(requester, resource.kind).flat_map(|own| own.matching(resource.name).flatten())
        {
            let is_named = names(rule, operation);
            match rule.permission {
                _ if !rule.host.matches(requester.host) => {}
                Permission::Deny if is_named => return Decision::DeniedBy(rule.id),
                Permission::Allow if is_named || rule.operation.implies(operation) => allowed = Some(rule.id),
                _ => {}
            }
        }
        match allowed {
            Some(id) => Decision::AllowedBy(id),
            None if self.allows_unprotected && !self.has_acls(resource) => Decision::Unprotected,
            None => Decision::NotAllowed,
        }
    }

    /// Whether the operation is allowed on at least one possible resource of a type.
    #[must_use]
    pub fn authorize_by_type(
        &self,
        requester: Requester<'_>,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        if self.authorize(requester, operation, Resource::new(kind, PROBE_NAME)).is_allowed() {
            return true;
        }
        let has = |rule: &Rule, permission| {
            rule.permission == permission && names(rule, operation) && rule.host.matches(requester.host)
        };
        let is_denied = |pattern, name: &str| {
            let denies = |rule| has(rule, Permission::Deny);
            self.patterns(requester, kind).any(|own| match (pattern, name) {
                (PatternType::Literal, WILDCARD) => own.covering("").flatten().any(denies),
                (PatternType::Literal, _) => own.matching(name).flatten().any(denies),
                (PatternType::Prefixed, _) => own.covering(name).flatten().any(denies),
            })
        };
        self.patterns(requester, kind).flat_map(Patterns::iter).any(|(pattern, name, rules)| {
            rules.iter().any(|rule| has(rule, Permission::Allow)) && !is_denied(pattern, name)
        })
    }

    fn patterns(&self, requester: Requester<'_>, kind: ResourceType) -> impl Iterator<Item = &Patterns> {
        let acls = self.by_type.get(&kind);
        let own = acls.and_then(|acls| acls.by_principal.get(requester.principal));
        own.into_iter().chain(acls.map(|acls| &acls.for_everyone))
    }

    fn has_acls(&self, resource: Resource<'_>) -> bool {
        self.by_type
            .get(&resource.kind)
            .is_some_and(|acls| acls.counts.matching(resource.name).next().is_some())
    }
}

fn names(rule: &Rule, operation: Operation) -> bool {
    [Operation::All, operation].contains(&rule.operation)
}

fn parse(acl: &AccessControlEntryRecord) -> Option<(ResourceType, PatternType, Principal, Rule)> {
    let rule = Rule {
        id: acl.id,
        host: HostPattern::new(&acl.host),
        operation: Operation::from_code(acl.operation)?,
        permission: Permission::from_code(acl.permission_type)?,
    };
    let kind = ResourceType::from_code(acl.resource_type)?;
    let pattern = PatternType::from_code(acl.pattern_type)?;
    Some((kind, pattern, parse_principal(&acl.principal)?, rule))
}
