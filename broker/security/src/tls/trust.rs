//! Decides whether a trust store vouches for a peer's certificate.

use std::ops::Range;
use std::time::Duration;

use aws_lc_sys as sys;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error};
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;

use super::accepted::{AcceptedChains, Fingerprint};
use super::aws_lc::x509::{self, PathError, X509};
use super::certificate::{Certificate, alternative_names, parse};
use super::error::invalid_chain;
use super::host;
use super::profile::{self, Role};
use super::stores::Trusted;

/// The default of Java's `jdk.tls.maxCertificateChainLength`.
const CHAIN_LENGTH_MAX: usize = 10;

/// A loaded trust store.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) origin: String,
    /// True if no trust store is configured, in which case the system's certificate authorities are trusted.
    pub(super) is_default: bool,
    /// The subjects of all trusted certificates. They are sent to a client so that it can choose its certificate.
    pub(super) subjects: Vec<DistinguishedName>,
    /// All certificates in the store. A peer that presents one as its own is trusted directly.
    certificates: Vec<CertificateDer<'static>>,
    /// The CA certificates in the store, which alone can be trust anchors.
    authorities: Vec<X509>,
    accepted: AcceptedChains,
}

impl Trust {
    pub(super) fn new(Trusted { origin, is_default, certificates }: Trusted) -> Self {
        let subject = |der: &CertificateDer<'_>| Some(parse(der)?.subject().as_raw().to_vec().into());
        let subjects: Vec<DistinguishedName> = certificates.iter().filter_map(subject).collect();
        let parsed: Vec<X509> = certificates.iter().filter_map(|der| X509::parse(der)).collect();
        let skipped = certificates.len() - parsed.len();
        if skipped > 0 {
            tracing::warn!(origin, skipped, "skipping malformed certificates of a trust store");
        }
        let authorities = parsed.into_iter().filter(X509::is_authority).collect();
        Self { origin, is_default, subjects, certificates, authorities, accepted: AcceptedChains::default() }
    }

    /// Validates a peer's certificate chain. If `host` is given, also verifies the host name.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        role: Role,
        host: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if issuers.len() >= CHAIN_LENGTH_MAX {
            return Err(invalid_chain(format!("the peer sent more than {CHAIN_LENGTH_MAX} certificates")));
        }
        if self.certificates.iter().any(|trusted| trusted.as_ref() == own.as_ref()) {
            return self.check_pinned(own, host, now);
        }

        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let chain = Fingerprint::of(own, issuers, role, host);
        if !self.accepted.contains(&chain, now_s) {
            let checked = self.check_issued(own, issuers, role, host, now_s);
            let validity = checked.map_err(|error| with_dates(error, own, issuers, now))?;
            self.accepted.insert(chain, validity);
        }
        Ok(())
    }

    /// Validates a certificate path to a trusted CA, and returns the path's validity period.
    fn check_issued(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        role: Role,
        host: Option<&ServerName<'_>>,
        now_s: i64,
    ) -> Result<Range<i64>, Error> {
        let parsed = |der: &CertificateDer<'_>| X509::parse(der).ok_or(CertificateError::BadEncoding);
        let leaf = parsed(own)?;
        // Skip parsing issuers that are already in the trust store, since peers often send the root certificate
        // too.
        let is_known =
            |der: &&CertificateDer<'_>| self.authorities.iter().any(|it| it.der.as_ref() == der.as_ref());
        let issuers =
            issuers.iter().filter(|der| !is_known(der)).map(parsed).collect::<Result<Vec<_>, _>>()?;

        // Try each trust anchor, with the issuers in both orders. AWS-LC picks the first issuer with a matching
        // name and never backtracks, but replaced or cross-signed CAs can share a name.
        let mut orders = vec![Vec::from_iter(&issuers)];
        orders.extend((issuers.len() > 1).then(|| issuers.iter().rev().collect()));
        let is_named = |anchor: &&X509| issuers.iter().chain([&leaf]).any(|it| it.names_issuer(anchor));

        let mut error = Error::from(CertificateError::UnknownIssuer);
        for anchor in self.authorities.iter().filter(is_named) {
            for order in &orders {
                match path(&leaf, order, anchor, now_s).and_then(|path| self.check_path(&path, role, host)) {
                    Ok(validity) => return Ok(validity),
                    Err(found) if is_about_issuer(&error) => error = found,
                    Err(_) => {}
                }
            }
        }
        Err(error)
    }

    /// Checks the dates and host name of a peer certificate that is itself in the trust store. As in Java, its
    /// other extensions are not checked.
    fn check_pinned(&self, own: &[u8], host: Option<&ServerName<'_>>, now: UnixTime) -> Result<(), Error> {
        let parsed = parse(own).ok_or(CertificateError::BadEncoding)?;
        let validity =
            Certificate::parse(own).ok_or(CertificateError::BadEncoding)?.check_validity(now.as_secs());
        validity.map_err(|fault| invalid_chain(fault.at("the peer's certificate").to_string()))?;
        self.check_host(&parsed, &[], host)
    }

    fn check_host(
        &self,
        own: &X509Certificate<'_>,
        issuers: &[X509Certificate<'_>],
        host: Option<&ServerName<'_>>,
    ) -> Result<(), Error> {
        let Some(host) = host.filter(|host| !host::matches(own, issuers, host, self.is_default)) else {
            return Ok(());
        };
        let presented = alternative_names(own).iter().map(ToString::to_string).collect();
        Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into())
    }

    fn check_path(
        &self,
        path: &[&X509],
        role: Role,
        host: Option<&ServerName<'_>>,
    ) -> Result<Range<i64>, Error> {
        let path: Option<Vec<_>> = path.iter().map(|certificate| parse(&certificate.der)).collect();
        let path = path.ok_or(CertificateError::BadEncoding)?;
        profile::check(&path, role)?;

        let (leaf, issuers) = path.split_first().ok_or(CertificateError::UnknownIssuer)?;
        self.check_host(leaf, issuers, host)?;

        let dates = path.iter().rev().skip(1).map(|certificate| certificate.validity());
        Ok(dates.fold(i64::MIN..i64::MAX, |all, own| {
            all.start.max(own.not_before.timestamp())..all.end.min(own.not_after.timestamp())
        }))
    }
}

/// The validated path from `leaf` to `anchor`.
fn path<'a>(
    leaf: &'a X509,
    issuers: &[&'a X509],
    anchor: &'a X509,
    now_s: i64,
) -> Result<Vec<&'a X509>, Error> {
    match x509::validate(leaf, issuers, anchor, now_s) {
        // AWS-LC mistakes a leaf that has the same subject as its CA for a self-signed certificate, and rejects it.
        // If the CA did sign the leaf, validate again with the leaf as its own trust anchor. That skips the CA's name
        // constraints and the leaf's policy constraints, so do it only if there are none.
        Err(PathError(sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT))
            if leaf.names_issuer(anchor)
                && leaf.is_signed_by(anchor)
                && parse(&anchor.der).is_some_and(|anchor| matches!(anchor.name_constraints(), Ok(None)))
                && parse(&leaf.der).is_some_and(|leaf| matches!(leaf.policy_constraints(), Ok(None))) =>
        {
            x509::validate(leaf, &[], leaf, now_s).map(|_| vec![leaf, anchor])
        }
        result => result,
    }
    .map_err(explain)
}

fn explain(error: PathError) -> Error {
    match error.0 {
        sys::X509_V_ERR_CERT_HAS_EXPIRED => CertificateError::Expired.into(),
        sys::X509_V_ERR_CERT_NOT_YET_VALID => CertificateError::NotValidYet.into(),
        sys::X509_V_ERR_CERT_SIGNATURE_FAILURE => CertificateError::BadSignature.into(),
        sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => CertificateError::UnhandledCriticalExtension.into(),
        sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN
        | sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY => CertificateError::UnknownIssuer.into(),
        _ => invalid_chain(format!(
            "the peer's certificate chain is not valid: {}. Issue a new one",
            error.text()
        )),
    }
}

/// If `error` is about an expired or not yet valid certificate, adds the relevant date to its message.
fn with_dates(
    error: Error,
    own: &CertificateDer<'_>,
    issuers: &[CertificateDer<'_>],
    now: UnixTime,
) -> Error {
    let unix = |time: ASN1Time| {
        UnixTime::since_unix_epoch(Duration::from_secs(time.timestamp().try_into().unwrap_or(0)))
    };
    let mut dates = [own].into_iter().chain(issuers).filter_map(|der| Some(parse(der)?.validity().clone()));
    let dated = match error {
        Error::InvalidCertificate(CertificateError::Expired) => dates
            .find(|dates| unix(dates.not_after) <= now)
            .map(|dates| CertificateError::ExpiredContext { time: now, not_after: unix(dates.not_after) }),
        Error::InvalidCertificate(CertificateError::NotValidYet) => {
            dates.find(|dates| unix(dates.not_before) > now).map(|dates| {
                CertificateError::NotValidYetContext { time: now, not_before: unix(dates.not_before) }
            })
        }
        _ => None,
    };
    dated.map_or(error, Error::from)
}

/// Whether the error only means that validation tried the wrong issuer, so another attempt's error is more useful.
fn is_about_issuer(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)
    )
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    };

    use super::*;

    fn authority(name: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    #[test]
    fn an_accepted_chain_counts_only_for_its_role_and_host_and_while_its_issuer_is_valid() {
        let key = || KeyPair::generate().unwrap();
        let root = CertifiedIssuer::self_signed(authority("root"), key()).unwrap();
        let mut sub = authority("sub");
        sub.not_before = rcgen::date_time_ymd(2000, 1, 1);
        sub.not_after = rcgen::date_time_ymd(2030, 1, 1);
        let sub = CertifiedIssuer::signed_by(sub, key(), &root).unwrap();
        let mut leaf = CertificateParams::new(["node".to_owned()]).unwrap();
        leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let leaf = leaf.signed_by(&key(), &sub).unwrap();

        let certificates = vec![root.der().clone()];
        let trust = Trust::new(Trusted { origin: String::new(), is_default: false, certificates });
        let issuers = [sub.der().clone()];
        let accepts = |issuers, role, host: &str, year: u64| {
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 24 * 60 * 60));
            trust.check(leaf.der(), issuers, role, Some(&host.try_into().unwrap()), now).is_ok()
        };
        assert!(accepts(&issuers, Role::Server, "node", 2020));
        assert!(accepts(&issuers, Role::Server, "node", 2021));
        assert!(!accepts(&issuers, Role::Server, "node", 1999));
        assert!(!accepts(&issuers, Role::Server, "node", 2031));
        assert!(!accepts(&issuers, Role::Server, "other", 2020));
        assert!(!accepts(&issuers, Role::Client, "node", 2020));
        assert!(!accepts(&[], Role::Server, "node", 2020));
    }
}
