//! The certificate fields that are used for validation, logging and metrics.

use std::collections::BTreeSet;
use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_X509_COMMON_NAME;
use x509_parser::time::ASN1Time;

use super::error::Fault;
use super::name::{is_complete, rfc2253, text};

/// A parsed X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The subject as Java prints it, which is the default user name.
    pub subject: String,
    /// The subject alternative names, such as `DNS:host` and `IP:127.0.0.1`.
    pub alternative_names: BTreeSet<String>,
    not_before: ASN1Time,
    not_after: ASN1Time,
}

impl Certificate {
    /// Parses a certificate in DER.
    #[must_use]
    pub fn parse(der: &[u8]) -> Option<Self> {
        let parsed = parse(der)?;
        Some(Self {
            subject: rfc2253(parsed.subject()),
            alternative_names: alternative_names(&parsed).iter().map(alternative_name).collect(),
            not_before: parsed.validity().not_before,
            not_after: parsed.validity().not_after,
        })
    }

    /// The end of its validity, in seconds since the Unix epoch.
    #[must_use]
    pub fn expiry_s(&self) -> i64 {
        self.not_after.timestamp()
    }

    pub(super) fn check_validity(&self, now_s: u64) -> Result<(), Fault> {
        let now_s = i64::try_from(now_s).unwrap_or(i64::MAX);
        let subject = &self.subject;
        if now_s > self.expiry_s() {
            let cause = format!("the certificate of {subject} expired on {}", self.not_after);
            Err(Fault::new(cause, "Replace it with a renewed one"))
        } else if now_s < self.not_before.timestamp() {
            let cause = format!("the certificate of {subject} is not valid before {}", self.not_before);
            Err(Fault::new(cause, "Check the clocks of this machine and of the issuer"))
        } else {
            Ok(())
        }
    }
}

/// Parses a certificate in DER.
pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
    (is_complete(parsed.subject()) && is_complete(parsed.issuer())).then_some(parsed)
}

/// The subject alternative names. As in Java, a malformed extension counts as empty.
pub(super) fn alternative_names<'a>(certificate: &'a X509Certificate<'a>) -> &'a [GeneralName<'a>] {
    certificate
        .subject_alternative_name()
        .ok()
        .flatten()
        .map_or(&[], |extension| &extension.value.general_names)
}

/// The subject's most specific common name. If one RDN has several, the first is used, as in Java.
pub(super) fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    let parts = certificate.subject().iter();
    let names = parts.filter_map(|part| part.iter().find(|it| *it.attr_type() == OID_X509_COMMON_NAME));
    let value = names.last()?.attr_value();
    text(value.tag(), value.data)
}

pub(super) fn address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

fn alternative_name(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(host) => format!("DNS:{}", host.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            address(bytes).map_or_else(|| name.to_string(), |ip| format!("IP:{ip}"))
        }
        _ => name.to_string(),
    }
}
