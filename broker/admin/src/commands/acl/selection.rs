//! The command-line options that specify ACLs. `acl add` creates ACLs from them, while `acl list` and `acl remove`
//! use them as a filter.

use std::collections::BTreeSet;

use anyhow::ensure;
use clap::Args;
use security::acl::{Operation, PatternType, Permission, Resource, ResourceType, parse_principal};
use wire::records::metadata::AccessControlEntryRecord;

use super::binding::{self, Binding};

const WILDCARD: &str = "*";

#[derive(Debug, Default, Args)]
pub(super) struct Selection {
    /// A principal, such as User:alice or User:*. This option and those for hosts and resources may be repeated.
    #[arg(long, value_parser = principal)]
    principal: Vec<String>,
    /// The client's address or network. A new ACL without one applies to all.
    #[arg(long)]
    host: Vec<String>,
    /// Operations separated by commas, such as read,describe or all.
    #[arg(long, value_delimiter = ',', value_parser = binding::operation)]
    operation: Vec<Operation>,
    /// A producer's operations: write, describe and create on topics, and write and describe on transactional ids.
    #[arg(long)]
    producer: bool,
    /// A consumer's operations: read and describe on topics, and read on groups.
    #[arg(long)]
    consumer: bool,
    /// A topic, or * for all.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A group, or * for all.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id, or * for all.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A delegation token, or * for all.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A user as the owner of delegation tokens, such as User:alice.
    #[arg(long, value_name = "PRINCIPAL")]
    token_owner: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// The names are prefixes.
    #[arg(long)]
    prefixed: bool,
    /// ACLs that allow, as new ones do by default.
    #[arg(long, conflicts_with = "deny")]
    allow: bool,
    /// ACLs that deny.
    #[arg(long)]
    deny: bool,
}

fn principal(text: &str) -> Result<String, &'static str> {
    parse_principal(text).map(|_| text.to_owned()).ok_or("a principal is TYPE:NAME, such as User:alice")
}

impl Selection {
    pub(super) fn names_a_subject(&self) -> bool {
        !self.principal.is_empty() || !self.resources().is_empty()
    }

    /// Builds one ACL for each combination of principal, host, resource and operation.
    pub(super) fn bindings(&self) -> anyhow::Result<BTreeSet<Binding>> {
        ensure!(!self.principal.is_empty(), "an ACL needs a --principal");
        ensure!(
            !self.resources().is_empty(),
            "an ACL needs a resource, such as --topic, --group or --cluster"
        );
        let hosts = if self.host.is_empty() { &[WILDCARD.to_owned()] } else { self.host.as_slice() };

        let mut acls = BTreeSet::new();
        for (kind, name) in self.resources() {
            ensure!(
                self.pattern(kind) != PatternType::Prefixed || !name.ends_with(WILDCARD),
                "a prefix has no wildcard: leave out the * or --prefixed"
            );
            let operations = self.operations(kind);
            ensure!(!operations.is_empty(), "no operation applies to {name}: name one with --operation");
            for (principal, host) in
                self.principal.iter().flat_map(|it| hosts.iter().map(move |host| (it, host)))
            {
                acls.extend(operations.iter().map(|operation| Binding {
                    principal: principal.clone(),
                    resource_type: kind.code(),
                    name: name.to_owned(),
                    pattern_type: self.pattern(kind).code(),
                    operation: operation.code(),
                    permission: if self.deny { Permission::Deny } else { Permission::Allow }.code(),
                    host: host.clone(),
                }));
            }
        }
        for acl in &acls {
            security::acl::validate(&AccessControlEntryRecord {
                resource_type: acl.resource_type,
                resource_name: acl.name.clone(),
                pattern_type: acl.pattern_type,
                principal: acl.principal.clone(),
                host: acl.host.clone(),
                operation: acl.operation,
                permission_type: acl.permission,
                ..AccessControlEntryRecord::default()
            })?;
        }
        Ok(acls)
    }

    /// Whether `acl` passes the filter. An absent option matches everything. With `is_applying`, prefixed and
    /// wildcard ACLs also match the names that they cover.
    pub(super) fn matches(&self, acl: &Binding, is_applying: bool) -> bool {
        let is_prefix = acl.pattern_type == PatternType::Prefixed.code();
        let covers = |name: &str| if is_prefix { name.starts_with(&acl.name) } else { acl.name == WILDCARD };
        let is_resource = |(kind, name): &(ResourceType, &str)| {
            let is_named = *name == acl.name && self.pattern(*kind).code() == acl.pattern_type;
            kind.code() == acl.resource_type && (is_named || (is_applying && covers(name)))
        };
        let resources = self.resources();
        let has_resource = if resources.is_empty() {
            is_prefix || !self.prefixed
        } else {
            resources.iter().any(is_resource)
        };

        let has_principal = self.principal.is_empty()
            || self.principal.contains(&acl.principal)
            || (is_applying && acl.principal == "User:*");
        let has_host =
            self.host.is_empty() || self.host.contains(&acl.host) || (is_applying && acl.host == WILDCARD);

        let operations = ResourceType::from_code(acl.resource_type).map(|kind| self.operations(kind));
        let has_operation = (self.operation.is_empty() && !self.producer && !self.consumer)
            || operations.into_iter().flatten().any(|operation| operation.code() == acl.operation)
            || (is_applying && acl.operation == Operation::All.code());
        let is_denial = acl.permission == Permission::Deny.code();
        // A role is a set of permissions, so removing it must not lift a denial.
        let is_role = (self.producer || self.consumer) && !is_applying;
        let has_permission = if is_denial { self.deny || !(self.allow || is_role) } else { !self.deny };

        has_resource && has_principal && has_host && has_operation && has_permission
    }

    fn resources(&self) -> Vec<(ResourceType, &str)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.token_owner),
        ];
        let named =
            named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
        named.chain(self.cluster.then_some((ResourceType::Cluster, Resource::CLUSTER.name))).collect()
    }

    fn pattern(&self, kind: ResourceType) -> PatternType {
        if self.prefixed && kind != ResourceType::Cluster {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        }
    }

    fn operations(&self, kind: ResourceType) -> Vec<Operation> {
        use Operation::{Create, Describe, Read, Write};
        let (producing, consuming): (&[_], &[_]) = match kind {
            ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
            ResourceType::TransactionalId => (&[Write, Describe], &[]),
            ResourceType::Group => (&[], &[Read]),
            _ => (&[], &[]),
        };
        let producing = producing.iter().filter(|_| self.producer);
        let consuming = consuming.iter().filter(|_| self.consumer);
        self.operation.iter().chain(producing).chain(consuming).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str) -> Selection {
        Selection { topic: vec![name.to_owned()], ..Selection::default() }
    }

    #[test]
    fn a_role_matches_a_denial_only_with_deny() {
        let role =
            |deny| Selection { principal: vec!["User:a".to_owned()], consumer: true, deny, ..topic("t") };
        for denial in role(true).bindings().unwrap() {
            assert!(!role(false).matches(&denial, false));
            assert!(role(true).matches(&denial, false) && topic("t").matches(&denial, false));
        }
    }

    #[test]
    fn a_prefix_matches_a_name_only_as_applying_to_it() {
        let principal = vec!["User:a".to_owned()];
        let added = Selection { principal, consumer: true, prefixed: true, ..topic("orders-") };
        let acls = added.bindings().unwrap();
        assert_eq!(acls.len(), 2);

        for acl in &acls {
            assert!(added.matches(acl, false) && Selection::default().matches(acl, false));
            assert!(topic("orders-eu").matches(acl, true));
            assert!(!topic("orders-").matches(acl, false) && !topic("order").matches(acl, true));
            assert!(!Selection { deny: true, ..Selection::default() }.matches(acl, false));
        }
    }
}
