//! Messages for unusable TLS settings and failed handshakes.

use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error, OtherError};

/// An unusable TLS setting, store, certificate or key. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{origin}: {cause}. {remedy}")]
pub struct TlsError {
    /// The config key, followed by the file's path if the key names a file.
    pub origin: String,
    /// A description of what is wrong.
    pub cause: String,
    /// How to fix the problem.
    pub remedy: String,
}

/// A [`TlsError`] without its config key and file, which the caller adds.
#[derive(Debug)]
pub(super) struct Fault {
    cause: String,
    remedy: String,
}

impl Fault {
    pub(super) fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { cause: cause.into(), remedy: remedy.into() }
    }

    pub(super) fn damaged(detail: impl std::fmt::Display) -> Self {
        Self::new(
            format!("the content is damaged ({detail})"),
            "Restore it from its source, or create it again",
        )
    }

    pub(super) fn password(key: &str) -> Self {
        Self::new("the password is wrong or missing, or the content is damaged", format!("Check {key}"))
    }

    pub(super) fn at(self, origin: &str) -> TlsError {
        TlsError { origin: origin.to_owned(), cause: self.cause, remedy: self.remedy }
    }
}

/// An error in a peer's certificate chain for which rustls has no `CertificateError` variant.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct InvalidChain(String);

/// Refuses a peer's chain. The peer gets an alert about its certificate, and the log gets `explained`.
pub(super) fn invalid_chain(explained: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(InvalidChain(explained)))).into()
}

/// The cause and remedy of a failed handshake, for the log of either end.
#[must_use]
pub fn explain(error: &Error) -> String {
    let remedy = match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "Add the peer's certificate authority to the trust store (ssl.truststore.location)"
        }
        Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "Renew the peer's certificate"
        }
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "Give the peer a certificate with its advertised host as a subject alternative name (SAN)",
        Error::InvalidCertificate(
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
        ) => "A node's certificate needs the extended key usages serverAuth and clientAuth",
        Error::NoCertificatesPresented | Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "The listener has ssl.client.auth=required: give the client a key store"
        }
        Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::CertificateUnknown
            | AlertDescription::BadCertificate,
        ) => "The peer refused this end's certificate: check its names and the peer's trust store",
        Error::InvalidMessage(_) => "The peer does not seem to use TLS: check its security protocol",
        Error::PeerIncompatible(_) => "Check ssl.enabled.protocols and ssl.cipher.suites at both ends",
        Error::InvalidCertificate(CertificateError::Other(explained)) => return explained.to_string(),
        Error::General(explained) => return explained.clone(),
        _ => return error.to_string(),
    };
    format!("{error}. {remedy}")
}
