//! Loads the TLS settings of one listener or client, and builds rustls configurations from them.

use std::fmt;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

use super::certificate::{self, Certificate};
use super::error::{Fault, TlsError, explain};
use super::profile::Role;
use super::stores::KeyEntry;
use super::trust::Trust;
use super::verify::Verifier;
use super::{Settings, host, protocols, setting, signatures, stores};
use crate::jvm;

/// The names of Java's built-in trust manager algorithms. Any other name is refused, because it selects a Java plugin
/// whose checks are not implemented here.
const TRUST_MANAGERS: [&str; 5] = ["PKIX", "SunPKIX", "X509", "X.509", "SunX509"];

/// The values of `ssl.client.auth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    None,
    /// A client without a certificate is anonymous.
    Requested,
    /// A client without a certificate is refused.
    Required,
}

impl ClientAuth {
    /// Parses a value in any letter case.
    ///
    /// # Errors
    /// When the value is not `none`, `requested` or `required`.
    pub fn parse(value: &str) -> Result<Self, TlsError> {
        match value.trim().to_ascii_lowercase().as_str() {
            "" | "none" => Ok(Self::None),
            "requested" => Ok(Self::Requested),
            "required" => Ok(Self::Required),
            _ => Err(Fault::new(format!("`{value}` is unknown"), "Use none, requested or required")
                .at("ssl.client.auth")),
        }
    }
}

/// A usable key with its chain.
struct Identity {
    origin: String,
    certificate: Certificate,
    key: Arc<CertifiedKey>,
}

impl Identity {
    fn new(entry: KeyEntry, provider: &CryptoProvider) -> Result<Self, TlsError> {
        let KeyEntry { origin, key, chain } = entry;
        let at = |fault: Fault| fault.at(&origin);
        let own = chain.first().and_then(|own| Some((own, Certificate::parse(own)?)));
        let (own, certificate) = own.ok_or_else(|| at(Fault::damaged("a malformed certificate")))?;
        certificate.check_validity(UnixTime::now().as_secs()).map_err(at)?;
        let key = signatures::signing_key(provider, key, own, &certificate.subject).map_err(at)?;
        Ok(Self { origin, certificate, key: Arc::new(CertifiedKey::new(chain, key)) })
    }

    fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.key).into())
    }
}

/// The stores, versions and cipher suites of one listener or client.
pub struct TlsContext {
    identity: Option<Identity>,
    trust: Arc<Trust>,
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    checks_host: bool,
    has_cipher_order: bool,
}

impl fmt::Debug for TlsContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsContext").field("certificate", &self.certificate()).finish_non_exhaustive()
    }
}

impl TlsContext {
    /// Loads the key store and the trust store, using blocking I/O. If the key store has several keys, the first
    /// usable one is chosen.
    ///
    /// # Errors
    /// When a setting, store, certificate or key is unusable.
    pub fn load(settings: &Settings) -> Result<Self, TlsError> {
        check_enforced(settings)?;
        let provider = Arc::new(protocols::provider(settings)?);
        let identities = stores::keys(settings)?.into_iter().map(|entry| Identity::new(entry, &provider));
        let identity = identities.min_by_key(Result::is_err).transpose()?;
        Ok(Self {
            identity,
            trust: Arc::new(Trust::new(stores::trusted(settings)?)),
            provider,
            versions: protocols::versions(settings)?,
            checks_host: settings
                .get("ssl.endpoint.identification.algorithm")
                .is_none_or(|name| !name.trim().is_empty()),
            has_cipher_order: setting(settings, "ssl.cipher.suites").is_some(),
        })
    }

    /// The certificate of the key store.
    #[must_use]
    pub fn certificate(&self) -> Option<&Certificate> {
        self.identity.as_ref().map(|identity| &identity.certificate)
    }

    /// The configuration of a listener. Sessions are not resumed, so every connection's certificate is
    /// verified against the current time and trust store.
    ///
    /// # Errors
    /// Without a key store, without a trust store for client certificates, or when no cipher
    /// suite fits an enabled version.
    pub fn server(&self, client_auth: ClientAuth) -> Result<Arc<ServerConfig>, TlsError> {
        let identity = self.identity.as_ref().ok_or_else(|| {
            let remedy = "Set it, or ssl.keystore.key and ssl.keystore.certificate.chain";
            Fault::new("a TLS listener needs a key store", remedy).at("ssl.keystore.location")
        })?;
        if client_auth != ClientAuth::None && self.trust.is_default {
            return Err(Fault::new(
                "ssl.client.auth needs a trust store, or every public certificate authority could name a user",
                "Set it, or ssl.truststore.certificates. To trust the system's authorities, name their PEM file",
            )
            .at("ssl.truststore.location"));
        }

        let builder = ServerConfig::builder_with_provider(Arc::clone(&self.provider));
        let builder = builder.with_protocol_versions(&self.versions).map_err(no_common_suite)?;
        let builder = match client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            _ => builder.with_client_cert_verifier(self.verifier(client_auth)),
        };
        let mut config = builder.with_cert_resolver(identity.resolver());
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.ignore_client_order = self.has_cipher_order;
        Ok(Arc::new(config))
    }

    /// The configuration of outgoing connections.
    ///
    /// # Errors
    /// When no cipher suite fits an enabled version.
    pub fn client(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider));
        let builder = builder.with_protocol_versions(&self.versions).map_err(no_common_suite)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(self.verifier(ClientAuth::None));
        let mut config = match &self.identity {
            Some(identity) => builder.with_client_cert_resolver(identity.resolver()),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    fn verifier(&self, client_auth: ClientAuth) -> Arc<Verifier> {
        Arc::new(Verifier {
            trust: Arc::clone(&self.trust),
            algorithms: self.provider.signature_verification_algorithms,
            checks_host: self.checks_host,
            requires_client: client_auth == ClientAuth::Required,
        })
    }

    /// Checks that a node using this TLS context would accept the certificate of a node using `peer`.
    ///
    /// # Errors
    /// When the certificate of `peer` would be rejected.
    pub fn check_trusts(&self, peer: &Self, client_auth: ClientAuth) -> Result<(), TlsError> {
        let Some(identity) = &peer.identity else { return Ok(()) };
        let Some((own, issuers)) = identity.key.cert.split_first() else { return Ok(()) };
        let mut checked = self.trust.check(own, issuers, Role::Server, None, UnixTime::now());
        if client_auth != ClientAuth::None {
            checked =
                checked.and_then(|()| self.trust.check(own, issuers, Role::Client, None, UnixTime::now()));
        }
        checked.map_err(|error| {
            let cause = format!("nodes that trust {} would refuse this certificate", self.trust.origin);
            Fault::new(cause, explain(&error)).at(&identity.origin)
        })
    }

    /// Checks that clients which verify host names accept the certificate for `host`.
    ///
    /// # Errors
    /// When the certificate is not valid for `host`.
    pub fn check_host(&self, host: &str) -> Result<(), TlsError> {
        let (Some(identity), Ok(name)) = (&self.identity, ServerName::try_from(host)) else { return Ok(()) };
        let chain: Vec<_> = identity.key.cert.iter().map_while(|der| certificate::parse(der)).collect();
        let Some((own, issuers)) = chain.split_first().filter(|_| self.checks_host) else { return Ok(()) };
        if host::matches(own, issuers, &name, false) {
            return Ok(());
        }

        let fault = if host.contains('_') {
            Fault::new(
                format!("no certificate is valid for {host}"),
                "Advertise a name without an underscore",
            )
        } else {
            let kind = if matches!(name, ServerName::DnsName(_)) { "DNS" } else { "IP" };
            let subject = &identity.certificate.subject;
            Fault::new(
                format!("the certificate of {subject} has no subject alternative name (SAN) for {host}"),
                format!("Issue one with subjectAltName={kind}:{host}, or advertise a name that it has"),
            )
        };
        Err(fault.at(&identity.origin))
    }

    /// Checks that `new` may replace this key store on a reload. As in Kafka, the new certificate must keep the
    /// subject and all subject alternative names. `settings` can disable either check.
    ///
    /// # Errors
    /// When the certificate in `new` changes the subject or drops an alternative name.
    pub fn check_successor(&self, new: &Self, settings: &Settings) -> Result<(), TlsError> {
        let (Some(old), Some(Identity { origin, certificate: new, .. })) =
            (self.certificate(), &new.identity)
        else {
            return Ok(());
        };
        let refuse_unless = |key: &str, cause: String| match setting(settings, key) {
            Some(value) if value.eq_ignore_ascii_case("true") => Ok(()),
            _ => Err(Fault::new(
                cause,
                format!("Keep the names, or restart the node, or start it with {key}=true"),
            )
            .at(origin)),
        };
        if old.subject.to_lowercase() != new.subject.to_lowercase() {
            refuse_unless(
                "ssl.allow.dn.changes",
                format!("the subject changes from {} to {}", old.subject, new.subject),
            )?;
        }
        match old.alternative_names.difference(&new.alternative_names).next() {
            Some(lost) => {
                refuse_unless("ssl.allow.san.changes", format!("the new certificate lacks the name {lost}"))
            }
            None => Ok(()),
        }
    }
}

/// Refuses settings that would make Java apply peer checks which are not implemented here.
fn check_enforced(settings: &Settings) -> Result<(), TlsError> {
    const KEY: &str = "ssl.trustmanager.algorithm";
    let is_known = |name: &&str| TRUST_MANAGERS.iter().any(|known| known.eq_ignore_ascii_case(name));
    if let Some(name) = setting(settings, KEY).filter(|name| !is_known(name)) {
        return Err(Fault::new(format!("the trust manager {name} is not built in"), "Use PKIX").at(KEY));
    }
    match jvm::tls_restriction(settings) {
        Some(option) => Err(Fault::new(
            "this JVM option restricts TLS, and would not be enforced",
            "Remove it only if the node may run without it. ssl.enabled.protocols and ssl.cipher.suites are enforced",
        )
        .at(option)),
        None => Ok(()),
    }
}

fn no_common_suite(_: rustls::Error) -> TlsError {
    Fault::new("no suite belongs to a version in ssl.enabled.protocols", "Add one, or enable its version")
        .at("ssl.cipher.suites")
}
