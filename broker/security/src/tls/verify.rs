//! Verifies a peer's certificate. It adds two of Java's rules to rustls: a certificate that is itself in the
//! trust store is trusted, and the common name stands in for missing DNS alternative names.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use super::certificate::Certificate;
use super::error::Fault;
use super::store::Chain;

/// A loaded trust store.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) origin: String,
    certificates: Chain,
    roots: Arc<RootCertStore>,
    /// Absent if there are no roots.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub(super) fn new(origin: String, certificates: Chain, provider: &Arc<CryptoProvider>) -> Self {
        let mut roots = RootCertStore::empty();
        let (_, skipped) = roots.add_parsable_certificates(certificates.iter().cloned());
        if skipped > 0 {
            tracing::warn!(origin, skipped, "skipping malformed certificates of a trust store");
        }
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let algorithms = provider.signature_verification_algorithms;
        Self { origin, certificates, roots, clients: clients.build().ok(), algorithms }
    }

    /// Checks what needs no chain, and returns whether the certificate itself is in the store.
    fn check_own(&self, der: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        let certificate = Certificate::parse(der).ok_or(CertificateError::BadEncoding)?;
        let explained = |fault: Fault| Error::General(fault.at("the peer's certificate").to_string());
        certificate.check_version().map_err(explained)?;
        if !self.certificates.iter().any(|trusted| trusted.as_ref() == der.as_ref()) {
            return Ok(false);
        }
        certificate.check_validity(now.as_secs()).map_err(explained)?;
        Ok(true)
    }

    pub(super) fn check_server(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.check_own(own, now)? {
            return Ok(());
        }
        let parsed = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, issuers, now, self.algorithms.all)
    }

    pub(super) fn check_client(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.check_own(own, now)? {
            return Ok(());
        }
        self.clients
            .as_ref()
            .ok_or(CertificateError::UnknownIssuer)?
            .verify_client_cert(own, issuers, now)
            .map(drop)
    }

    pub(super) fn check_name(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        let by_alternative_name = verify_server_name(&ParsedCertificate::try_from(own)?, host);
        let (Err(_), ServerName::DnsName(host)) = (&by_alternative_name, host) else {
            return by_alternative_name;
        };
        // Name constraints were checked only against alternative names, so the common name could evade them.
        let is_constrained = self.roots.roots.iter().any(|root| root.name_constraints.is_some())
            || issuers
                .iter()
                .any(|der| Certificate::parse(der).is_none_or(|issuer| issuer.has_name_constraints));
        let matches = Certificate::parse(own).is_some_and(|own| own.has_common_name(host.as_ref()));
        if matches && !is_constrained { Ok(()) } else { by_alternative_name }
    }
}

/// The verifier of either end.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trust: Arc<Trust>,
    pub(super) checks_host: bool,
    pub(super) requires_client: bool,
}

/// The methods that rustls's two traits have in common.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &self.trust.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.trust.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check_server(own, issuers, now)?;
        if self.checks_host {
            self.trust.check_name(own, issuers, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_client
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trust.clients.as_ref().map_or(&[], |clients| clients.root_hint_subjects())
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.check_client(own, issuers, now).map(|()| ClientCertVerified::assertion())
    }

    handshake_signatures!();
}
