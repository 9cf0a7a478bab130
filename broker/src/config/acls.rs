//! The broker keys for authorization.

use security::Principal;
use security::acl::parse_principal;

use super::key::Kind::{Boolean, Text};
use super::key::{ConfigError, Properties};
use super::table::keys;

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

keys! {
    /// The typed values of the keys for authorization.
    AclsConfig,
    /// The definitions of the authorization keys.
    ACLS,
    []

    /// Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer on every broker and controller to
    /// enforce ACLs. If empty, every request is allowed.
    authorizer_class_name: String = "authorizer.class.name", Text, Some(""), ReadOnly;
    /// Principals that no ACL restricts, separated by semicolons, such as User:admin;User:broker.
    super_users: String = "super.users", Text, Some(""), ReadOnly;
    /// Allow everyone every operation on a resource that no ACL applies to.
    allow_everyone_if_no_acl_found: bool = "allow.everyone.if.no.acl.found", Boolean, Some("false"), ReadOnly;
}

impl AclsConfig {
    /// Whether ACLs are enforced.
    pub(crate) fn is_enabled(&self) -> bool {
        !self.authorizer_class_name.trim().is_empty()
    }

    /// The principals of `super.users`.
    pub(crate) fn super_principals(&self) -> impl Iterator<Item = Principal> {
        self.super_user_entries().filter_map(parse_principal)
    }

    fn super_user_entries(&self) -> impl Iterator<Item = &str> {
        self.super_users.split(';').map(str::trim).filter(|entry| !entry.is_empty())
    }
}

/// Fails if the configured authorizer is not the built-in one, or if an entry of `super.users` is not a valid
/// principal.
pub(super) fn check(properties: &Properties) -> Result<(), ConfigError> {
    errors(properties).into_iter().next().map_or(Ok(()), Err)
}

/// Returns all errors in the authorization configs, whereas [`check`] returns only the first.
pub(super) fn errors(properties: &Properties) -> Vec<ConfigError> {
    let config = match AclsConfig::read(properties) {
        Ok(config) if config.is_enabled() => config,
        other => return Vec::from_iter(other.err()),
    };
    let mut errors = Vec::new();
    if config.authorizer_class_name.trim() != STANDARD_AUTHORIZER {
        let reason = format!(
            "Plimsoll cannot load Java classes, and does not start with a security setting that it would not \
             enforce. The built-in authorizer is {STANDARD_AUTHORIZER}"
        );
        errors.push(ConfigError::new("authorizer.class.name", &config.authorizer_class_name, reason));
    }
    if let Some(entry) = config.super_user_entries().find(|entry| parse_principal(entry).is_none()) {
        let reason = format!("`{entry}` is not a principal: write TYPE:NAME, separated by semicolons");
        errors.push(ConfigError::new("super.users", &config.super_users, reason));
    }
    errors
}
