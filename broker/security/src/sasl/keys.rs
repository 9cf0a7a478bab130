//! The configuration keys of SASL and delegation tokens.

/// The path of a JAAS file. In Java this is a system property.
pub const JAAS_FILE_KEY: &str = "java.security.auth.login.config";

const SECRET: &[&str] = &[
    "sasl.jaas.config",
    "sasl.oauthbearer.assertion.private.key.passphrase",
    "sasl.oauthbearer.client.credentials.client.secret",
    "delegation.token.secret.key",
    "delegation.token.master.key",
];

const READ: &[&str] = &[
    JAAS_FILE_KEY,
    "delegation.token.expiry.check.interval.ms",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "delegation.token.secret.key",
    "sasl.client.callback.handler.class",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.kerberos.service.name",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.window.factor",
    "sasl.mechanism",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.jwt.validator.class",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.server.callback.handler.class",
];

/// The keys that this module reads, without prefixes.
pub fn keys() -> impl Iterator<Item = &'static str> {
    READ.iter().copied()
}

/// Whether `key`, with or without a listener prefix, is read by this module.
#[must_use]
pub fn reads_key(key: &str) -> bool {
    READ.iter().any(|name| match key.strip_suffix(name) {
        Some(prefix) => prefix.is_empty() || (prefix.starts_with("listener.name.") && prefix.ends_with('.')),
        None => false,
    })
}

/// Whether the value of `key`, under any prefix, must not be shown.
#[must_use]
pub fn is_secret(key: &str) -> bool {
    SECRET.iter().any(|name| key.ends_with(name))
}
