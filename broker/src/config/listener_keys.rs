//! The TLS and SASL keys. Each may also be set for one listener, as `listener.name.LISTENER.KEY`.

use super::key::{Key, Kind, Update};
use super::listener::split_prefix;
use Kind::{Boolean, Int, List, Long, Ratio, Text};

/// Declares the `LISTENER` table of config keys. A row has the documentation, name, kind, default, and when a
/// change takes effect.
macro_rules! table {
    ($($(#[doc = $doc:literal])+ $name:literal, $kind:expr, $default:expr, $update:ident;)*) => {
        /// The TLS and SASL keys. A dynamic change needs a listener prefix.
        pub static LISTENER: &[Key] = &[$(Key {
            name: $name,
            kind: $kind,
            default: $default,
            update: Update::$update,
            documentation: concat!($($doc),+),
        }),*];
    };
}

table! {
    /// File with the private key and its certificate chain, in PEM, PKCS12 or JKS. Reloaded when it changes.
    "ssl.keystore.location", Text, None, PerBroker;
    /// Password of the key store.
    "ssl.keystore.password", Text, None, PerBroker;
    /// Password of the private key, if it is not the store's.
    "ssl.key.password", Text, None, PerBroker;
    /// Private key in PEM, instead of a key store file.
    "ssl.keystore.key", Text, None, PerBroker;
    /// Certificate chain in PEM, for ssl.keystore.key.
    "ssl.keystore.certificate.chain", Text, None, PerBroker;
    /// No effect. The content of a store tells its format.
    "ssl.keystore.type", Text, Some("JKS"), PerBroker;
    /// File with the trusted certificates, in PEM, PKCS12 or JKS. Reloaded when it changes. ssl.client.auth
    /// needs a trust store. Outgoing connections default to the system's certificate authorities.
    "ssl.truststore.location", Text, None, PerBroker;
    /// Password of the trust store.
    "ssl.truststore.password", Text, None, PerBroker;
    /// Trusted certificates in PEM, instead of a trust store file.
    "ssl.truststore.certificates", Text, None, PerBroker;
    /// No effect. The content of a store tells its format.
    "ssl.truststore.type", Text, Some("JKS"), PerBroker;
    /// Whether clients present a certificate: none, requested or required. On SASL_SSL it needs the listener
    /// prefix.
    "ssl.client.auth", Text, Some("none"), PerBroker;
    /// Rules that map a certificate's subject to a user name: DEFAULT or RULE:pattern/replacement/ with an
    /// optional L or U.
    "ssl.principal.mapping.rules", Text, Some("DEFAULT"), ReadOnly;
    /// Enabled versions, of TLSv1.2 and TLSv1.3.
    "ssl.enabled.protocols", List, Some("TLSv1.2,TLSv1.3"), PerBroker;
    /// Enabled cipher suites by their standard names. Defaults to all that are supported.
    "ssl.cipher.suites", List, Some(""), PerBroker;
    /// Outgoing connections verify the peer's host name unless this is empty.
    "ssl.endpoint.identification.algorithm", Text, Some("https"), PerBroker;
    /// Whether a reloaded certificate may have another subject.
    "ssl.allow.dn.changes", Boolean, Some("false"), ReadOnly;
    /// Whether a reloaded certificate may lose subject alternative names.
    "ssl.allow.san.changes", Boolean, Some("false"), ReadOnly;
    /// No effect. See ssl.enabled.protocols.
    "ssl.protocol", Text, Some("TLSv1.3"), PerBroker;
    /// Only SunJSSE is accepted.
    "ssl.provider", Text, None, PerBroker;
    /// No effect. Plimsoll loads no Java providers.
    "ssl.keymanager.algorithm", Text, Some("SunX509"), PerBroker;
    /// Only Java's own algorithms are accepted, and all of them mean PKIX.
    "ssl.trustmanager.algorithm", Text, Some("PKIX"), PerBroker;
    /// No effect. Plimsoll loads no Java providers.
    "ssl.secure.random.implementation", Text, None, PerBroker;
    /// Only Kafka's default class is accepted.
    "ssl.engine.factory.class", Text, None, PerBroker;
    /// Only Kafka's default class is accepted.
    "principal.builder.class", Text, Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"), PerBroker;

    /// Time after which a SASL connection must authenticate again; 0 for never. May have a mechanism prefix.
    "connections.max.reauth.ms", Long(i64::MIN), Some("0"), ReadOnly;
    /// Delay before a failed authentication is reported and its connection is closed.
    "connection.failed.authentication.delay.ms", Int(0), Some("100"), ReadOnly;
    /// Maximum size of a request before SASL authentication has finished.
    "sasl.server.max.receive.size", Int(1), Some("524288"), ReadOnly;
    /// SASL mechanisms that a listener offers.
    "sasl.enabled.mechanisms", List, Some("GSSAPI"), PerBroker;
    /// SASL mechanism for connections to brokers.
    "sasl.mechanism.inter.broker.protocol", Text, Some("GSSAPI"), PerBroker;
    /// SASL mechanism for connections to controllers.
    "sasl.mechanism.controller.protocol", Text, Some("GSSAPI"), ReadOnly;
    /// Login module and its options, in JAAS syntax. Needs a listener and a mechanism prefix.
    "sasl.jaas.config", Text, None, PerBroker;
    /// Only Kafka's own classes are accepted.
    "sasl.server.callback.handler.class", Text, None, ReadOnly;
    /// Only Kafka's own classes are accepted.
    "sasl.client.callback.handler.class", Text, None, ReadOnly;
    /// Only Kafka's own classes are accepted.
    "sasl.login.callback.handler.class", Text, None, ReadOnly;
    /// Only Kafka's own classes are accepted.
    "sasl.login.class", Text, None, ReadOnly;
    /// Kerberos service name of the brokers.
    "sasl.kerberos.service.name", Text, None, PerBroker;
    /// Rules that map a Kerberos principal to a user name.
    "sasl.kerberos.principal.to.local.rules", List, Some("DEFAULT"), PerBroker;
    /// Part of a token's lifetime after which the node gets a new one.
    "sasl.login.refresh.window.factor", Ratio, Some("0.8"), PerBroker;
    /// URL of the keys that verify tokens.
    "sasl.oauthbearer.jwks.endpoint.url", Text, None, ReadOnly;
    /// Interval at which the keys are read again.
    "sasl.oauthbearer.jwks.endpoint.refresh.ms", Long(0), Some("3600000"), ReadOnly;
    /// Issuer that a token must have.
    "sasl.oauthbearer.expected.issuer", Text, None, ReadOnly;
    /// Audiences of which a token must have one.
    "sasl.oauthbearer.expected.audience", List, None, ReadOnly;
    /// Allowed difference between the clocks of the issuer and the node.
    "sasl.oauthbearer.clock.skew.seconds", Int(0), Some("30"), ReadOnly;
    /// Claim that holds the user name.
    "sasl.oauthbearer.sub.claim.name", Text, Some("sub"), ReadOnly;
    /// Claim whose scopes must be neither blank nor repeated. No ACL depends on them.
    "sasl.oauthbearer.scope.claim.name", Text, Some("scope"), ReadOnly;
    /// URL from which the node gets its own token.
    "sasl.oauthbearer.token.endpoint.url", Text, None, ReadOnly;
    /// Client id for the token endpoint.
    "sasl.oauthbearer.client.credentials.client.id", Text, None, ReadOnly;
    /// Client secret for the token endpoint.
    "sasl.oauthbearer.client.credentials.client.secret", Text, None, ReadOnly;
}

/// Looks up the definition of a TLS or SASL config. `name` may have the form `KEY`, `listener.name.LISTENER.KEY` or
/// `listener.name.LISTENER.MECHANISM.KEY`.
#[must_use]
pub fn listener_key(name: &str) -> Option<&'static Key> {
    let find = |name: &str| LISTENER.iter().find(|key| key.name == name);
    match split_prefix(name) {
        Some((_, rest)) => find(rest).or_else(|| find(rest.split_once('.')?.1)),
        None => find(name),
    }
}

/// Whether the config `name` holds a secret. The name may include a listener prefix.
#[must_use]
pub fn is_sensitive(name: &str) -> bool {
    const ENDINGS: &[&str] = &[
        "password",
        "passphrase",
        "secret",
        "secret.key",
        "master.key",
        "jaas.config",
        "ssl.keystore.key",
        "ssl.keystore.certificate.chain",
        "ssl.truststore.certificates",
    ];
    let name = name.to_ascii_lowercase();
    name.starts_with(super::tiering::OPTION_PREFIX) || ENDINGS.iter().any(|ending| name.ends_with(ending))
}
