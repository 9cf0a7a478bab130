//! Extra checks on a certificate path that has passed RFC 5280 validation: Java's additional TLS rules, and a
//! minimum strength for keys and signature algorithms.

use std::collections::BTreeSet;

use rustls::{CertificateError, Error};
use x509_parser::asn1_rs::{Oid, oid};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry as oids;
use x509_parser::signature_algorithm::RsaSsaPssParams;

use super::certificate::alternative_names;
use super::constraints;
use super::error::invalid_chain;
use super::name::{Canonical, rfc2253};

const ANY_POLICY: Oid<'static> = oid!(2.5.29.32.0);
/// Netscape's and Microsoft's Server Gated Cryptography extended key usages, which Java treats as `serverAuth`.
const GATED_USAGES: [Oid<'static>; 2] = [oid!(2.16.840.1.113730.4.1), oid!(1.3.6.1.4.1.311.10.3.3)];
const SIGNATURES: [Oid<'static>; 7] = [
    oids::OID_PKCS1_SHA256WITHRSA,
    oids::OID_PKCS1_SHA384WITHRSA,
    oids::OID_PKCS1_SHA512WITHRSA,
    oids::OID_SIG_ECDSA_WITH_SHA256,
    oids::OID_SIG_ECDSA_WITH_SHA384,
    oids::OID_SIG_ECDSA_WITH_SHA512,
    oids::OID_SIG_ED25519,
];
const PSS_DIGESTS: [Oid<'static>; 3] =
    [oids::OID_NIST_HASH_SHA256, oids::OID_NIST_HASH_SHA384, oids::OID_NIST_HASH_SHA512];
const CURVES: [Oid<'static>; 3] = [oids::OID_EC_P256, oids::OID_NIST_EC_P384, oids::OID_NIST_EC_P521];
const RSA_BITS: std::ops::RangeInclusive<u64> = 2048..=8192;

/// Whether a certificate identifies the client or the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Server,
}

/// Checks a validated path, which begins with the leaf and ends with the anchor.
pub(super) fn check(path: &[X509Certificate<'_>], role: Role) -> Result<(), Error> {
    let (Some(leaf), Some((anchor, below_anchor))) = (path.first(), path.split_last()) else {
        return Err(CertificateError::UnknownIssuer.into());
    };
    check_key(anchor).map_err(|fault| refusal(anchor, fault))?;

    let mut rest = below_anchor;
    while let Some((certificate, issuers)) = rest.split_first() {
        let is_leaf = rest.len() == below_anchor.len();
        check_key(certificate)
            .and_then(|()| check_signature(certificate))
            .and_then(|()| check_extensions(certificate, issuers))
            .and_then(|()| check_names(certificate, issuers, anchor, is_leaf))
            .map_err(|fault| refusal(certificate, fault))?;
        rest = issuers;
    }
    check_self_issued_limits(path)?;
    check_purpose(leaf, role)
}

/// Checks the path length constraints of self-issued CAs, such as a root or a key rollover certificate. AWS-LC
/// ignores those constraints.
fn check_self_issued_limits(path: &[X509Certificate<'_>]) -> Result<(), Error> {
    let mut authorities_below = 0;
    for issuer in path.iter().skip(1) {
        let limit = issuer.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint);
        if limit.is_some_and(|limit| authorities_below > limit) {
            return Err(refusal(issuer, "has a path length that allows fewer authorities below it"));
        }
        authorities_below += u32::from(Canonical::of(issuer.subject()) != Canonical::of(issuer.issuer()));
    }
    Ok(())
}

fn refusal(certificate: &X509Certificate<'_>, fault: &str) -> Error {
    invalid_chain(format!("the certificate of {:?} {fault}. Issue a new one", rfc2253(certificate.subject())))
}

fn check_key(certificate: &X509Certificate<'_>) -> Result<(), &'static str> {
    let key = certificate.public_key();
    let algorithm = &key.algorithm.algorithm;
    let is_strong = if [oids::OID_PKCS1_RSAENCRYPTION, oids::OID_PKCS1_RSASSAPSS].contains(algorithm) {
        rsa_bits(&key.subject_public_key.data).is_some_and(|bits| RSA_BITS.contains(&bits))
    } else if *algorithm == oids::OID_KEY_TYPE_EC_PUBLIC_KEY {
        let curve = key.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok());
        curve.is_some_and(|curve| CURVES.contains(&curve))
    } else {
        *algorithm == oids::OID_SIG_ED25519
    };
    if is_strong {
        Ok(())
    } else {
        Err("has a key other than RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519")
    }
}

fn rsa_bits(key: &[u8]) -> Option<u64> {
    use x509_parser::prelude::FromDer as _;
    let (_, key) = x509_parser::public_key::RSAPublicKey::from_der(key).ok()?;
    Some(x509_parser::num_bigint::BigUint::from_bytes_be(key.modulus).bits())
}

fn check_signature(certificate: &X509Certificate<'_>) -> Result<(), &'static str> {
    let algorithm = &certificate.signature_algorithm;
    let is_strong = if algorithm.algorithm == oids::OID_PKCS1_RSASSAPSS {
        let parameters = algorithm.parameters.as_ref().and_then(|it| RsaSsaPssParams::try_from(it).ok());
        parameters.is_some_and(|parameters| PSS_DIGESTS.contains(parameters.hash_algorithm_oid()))
    } else {
        SIGNATURES.contains(&algorithm.algorithm)
    };
    if is_strong { Ok(()) } else { Err("is signed with neither SHA-256, SHA-384, SHA-512 nor Ed25519") }
}

/// Rejects duplicate extensions and unacceptable critical ones. `issuers` excludes the trust anchor.
fn check_extensions(
    certificate: &X509Certificate<'_>,
    issuers: &[X509Certificate<'_>],
) -> Result<(), &'static str> {
    // A critical certificate policies extension is rejected below if it has policy qualifiers. That rule is part of
    // policy processing, which stops at the first issuer without a policies extension, so it applies only if every
    // issuer has one.
    let has_policies = |issuer: &X509Certificate<'_>| {
        issuer.iter_extensions().any(|extension| extension.oid == oids::OID_X509_EXT_CERTIFICATE_POLICIES)
    };
    let mut seen = BTreeSet::new();
    for extension in certificate.extensions() {
        if !seen.insert(extension.oid.as_bytes()) {
            return Err("has an extension twice");
        }
        match extension.parsed_extension() {
            _ if !extension.critical => {}
            ParsedExtension::NSCertType(_) => return Err("has a critical Netscape certificate type"),
            ParsedExtension::ParseError { .. } => return Err("has a malformed critical extension"),
            ParsedExtension::CertificatePolicies(policies)
                if issuers.iter().all(has_policies)
                    && policies
                        .iter()
                        .any(|it| it.policy_qualifiers.is_some() && it.policy_id != ANY_POLICY) =>
            {
                return Err("has qualifiers in a critical policy extension");
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks a certificate's names. `issuers` excludes the trust anchor, whose name constraints Java does not apply.
fn check_names(
    certificate: &X509Certificate<'_>,
    issuers: &[X509Certificate<'_>],
    anchor: &X509Certificate<'_>,
    is_leaf: bool,
) -> Result<(), &'static str> {
    let subject = certificate.subject();
    let issuer = issuers.first().unwrap_or(anchor).subject();
    if certificate.issuer().as_raw() != issuer.as_raw()
        && Canonical::of(certificate.issuer()) != Canonical::of(issuer)
    {
        return Err("spells its issuer's name differently from the issuer");
    }

    let has_critical_names =
        || matches!(certificate.subject_alternative_name(), Ok(Some(names)) if names.critical);
    if subject.iter().next().is_none() && !has_critical_names() {
        return Err("has neither a subject nor critical alternative names");
    }

    // Reject a certificate with a malformed subject alternative name. Java would ignore all of its alternative names
    // and check the common name instead, so using the well-formed names could admit a peer that Kafka refuses.
    if !alternative_names(certificate).iter().all(is_well_formed) {
        return Err("has a malformed alternative name");
    }

    let is_exempt = !is_leaf && subject.as_raw() == certificate.issuer().as_raw();
    if !is_exempt && !issuers.iter().all(|issuer| constraints::allow_subject(issuer, certificate)) {
        return Err("has a subject outside the name constraints of an issuer");
    }
    Ok(())
}

fn is_well_formed(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::URI(uri) => is_absolute_uri(uri),
        GeneralName::RFC822Name(address) => !address.is_empty() && !address.ends_with(['@', '.']),
        GeneralName::IPAddress(address) => [4, 16].contains(&address.len()),
        GeneralName::Invalid(..) => false,
        _ => true,
    }
}

fn is_absolute_uri(uri: &str) -> bool {
    let consists_of = |text: &str, symbols: &str| {
        !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || symbols.contains(it))
    };
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let Some((scheme, rest)) = uri.split_once(':') else { return false };
    scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && consists_of(scheme, "+-.")
        && consists_of(rest, "-._~:/?#@!$&'()*+,;=%")
        && rest != "//"
        && !rest.starts_with('#')
        && rest.matches('#').count() <= 1
        && rest.split('%').skip(1).all(is_escape)
}

/// Checks that the leaf certificate's key usages allow `role`. As in Java, the issuers' extended key usages are
/// ignored.
fn check_purpose(leaf: &X509Certificate<'_>, role: Role) -> Result<(), Error> {
    const USAGES: [Oid<'static>; 3] =
        [oids::OID_X509_EXT_KEY_USAGE, oids::OID_X509_EXT_EXTENDED_KEY_USAGE, oids::OID_X509_EXT_CERT_TYPE];
    for extension in leaf.iter_extensions().filter(|extension| USAGES.contains(&extension.oid)) {
        let is_allowed = match (extension.parsed_extension(), role) {
            (ParsedExtension::KeyUsage(usage), _) if !usage.digital_signature() => {
                return Err(refusal(leaf, "lacks the key usage digitalSignature"));
            }
            (ParsedExtension::KeyUsage(_), _) => true,
            (ParsedExtension::ExtendedKeyUsage(usage), Role::Client) => usage.any || usage.client_auth,
            (ParsedExtension::ExtendedKeyUsage(usage), Role::Server) => {
                usage.any || usage.server_auth || usage.other.iter().any(|usage| GATED_USAGES.contains(usage))
            }
            (ParsedExtension::NSCertType(kind), Role::Client) => kind.ssl_client(),
            (ParsedExtension::NSCertType(kind), Role::Server) => kind.ssl_server(),
            _ => false,
        };
        if !is_allowed {
            return Err(CertificateError::InvalidPurpose.into());
        }
    }
    Ok(())
}
