//! The facts of a certificate that are checked, logged or measured.

use std::collections::BTreeSet;
use std::net::IpAddr;

use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use super::error::Fault;
use super::name::rfc2253;

/// A parsed X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The subject as Java prints it, which is the default user name.
    pub subject: String,
    /// The subject alternative names, such as `DNS:host` and `IP:127.0.0.1`.
    pub alternative_names: BTreeSet<String>,
    not_before: ASN1Time,
    not_after: ASN1Time,
    common_name: Option<String>,
    is_version_3: bool,
    pub(super) has_name_constraints: bool,
}

impl Certificate {
    /// Parses a certificate in DER.
    #[must_use]
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = parsed.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|extension| &extension.value.general_names);
        let common_name = parsed.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        Some(Self {
            subject: rfc2253(parsed.subject()),
            alternative_names: names.map(alternative_name).collect(),
            not_before: parsed.validity().not_before,
            not_after: parsed.validity().not_after,
            common_name: common_name.map(str::to_owned),
            is_version_3: parsed.version() == X509Version::V3,
            has_name_constraints: !matches!(parsed.name_constraints(), Ok(None)),
        })
    }

    /// The end of its validity, in seconds since the Unix epoch.
    #[must_use]
    pub fn expiry_s(&self) -> i64 {
        self.not_after.timestamp()
    }

    pub(super) fn check_version(&self) -> Result<(), Fault> {
        if self.is_version_3 {
            return Ok(());
        }
        Err(Fault::new(
            format!("the certificate of {} is X.509 version 1, which is not supported", self.subject),
            "Sign its request again with a subject alternative name, which makes it version 3: add `-extfile \
             <(echo subjectAltName=DNS:HOST)` to `openssl x509 -req`",
        ))
    }

    pub(super) fn check_validity(&self, now_s: u64) -> Result<(), Fault> {
        let (now_s, subject) = (i64::try_from(now_s).unwrap_or(i64::MAX), &self.subject);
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

    /// Whether the common name matches a DNS name. As in Java, it counts only without a DNS alternative name.
    pub(super) fn has_common_name(&self, host: &str) -> bool {
        let matches = |name: &String| match (name.strip_prefix("*."), host.split_once('.')) {
            (Some(domain), Some((_, own))) => domain.contains('.') && domain.eq_ignore_ascii_case(own),
            _ => name.eq_ignore_ascii_case(host),
        };
        !self.alternative_names.iter().any(|name| name.starts_with("DNS:"))
            && self.common_name.as_ref().is_some_and(matches)
    }
}

fn alternative_name(name: &GeneralName<'_>) -> String {
    let address = |bytes: &[u8]| {
        <[u8; 4]>::try_from(bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
            .ok()
    };
    match name {
        GeneralName::DNSName(host) => format!("DNS:{}", host.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            address(bytes).map_or_else(|| name.to_string(), |ip| format!("IP:{ip}"))
        }
        _ => name.to_string(),
    }
}
