//! The name constraint checks in which Java is stricter than AWS-LC: the common name is checked if there is no DNS
//! name or IP address, directory names are compared differently, and a subtree must not set a minimum or maximum.

use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, GeneralSubtree};
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;

use super::certificate::{alternative_names, common_name};
use super::name::Canonical;
use crate::der;

/// Whether the name constraints of `issuer` allow the subject of `certificate`.
pub(super) fn allow_subject(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let subject = certificate.subject();
    let is_within = |base: &GeneralName<'_>| match base {
        GeneralName::DirectoryName(base) => Some(Canonical::of(subject).is_within(&Canonical::of(base))),
        _ => None,
    };
    (subject.iter().next().is_none() || allow(issuer, is_within))
        && allow_common_name(issuer, certificate)
        && !may_exclude_directory_name(issuer, certificate)
        && !has_distances(issuer)
}

fn may_exclude_directory_name(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let canonical = |name: &GeneralName<'_>| match name {
        GeneralName::DirectoryName(name) => Some(Canonical::of(name)),
        _ => None,
    };
    let Ok(Some(constraints)) = issuer.name_constraints() else { return false };
    let mut names = Vec::from_iter(alternative_names(certificate).iter().filter_map(canonical));
    names.push(Canonical::of(certificate.subject()));

    let excluded = constraints.value.excluded_subtrees.iter().flatten();
    excluded
        .filter_map(|subtree| canonical(&subtree.base))
        .any(|base| names.iter().any(|name| name.may_be_within(&base)))
}

/// Whether any name constraint of `issuer` sets the `minimum` or `maximum` field, which RFC 5280 forbids.
fn has_distances(issuer: &X509Certificate<'_>) -> bool {
    let has_only_bases = |value| {
        for subtrees in der::contents(der::contents(value)?.first()?)? {
            for subtree in der::contents(subtrees)? {
                der::contents(subtree).filter(|members| members.len() == 1)?;
            }
        }
        Some(())
    };
    let mut constraints = issuer.iter_extensions().filter(|it| it.oid == OID_X509_EXT_NAME_CONSTRAINTS);
    constraints.any(|extension| has_only_bases(extension.value).is_none())
}

fn allow_common_name(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let Some(name) = common_name(certificate) else { return true };
    let alternatives = alternative_names(certificate);
    if let Ok(address) = name.parse() {
        return alternatives.iter().any(|name| matches!(name, GeneralName::IPAddress(_)))
            || allow_address(issuer, address);
    }

    let is_label = |label: &str| {
        label.starts_with(|first: char| first.is_ascii_alphanumeric())
            && label.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
    };
    !name.split('.').all(is_label)
        || alternatives.iter().any(|name| matches!(name, GeneralName::DNSName(_)))
        || allow_host(issuer, &name)
}

/// Whether the name constraints of `issuer` allow a DNS name.
pub(super) fn allow_host(issuer: &X509Certificate<'_>, host: &str) -> bool {
    let host = host.to_ascii_lowercase();
    allow(issuer, |base| {
        let GeneralName::DNSName(base) = base else { return None };
        let prefix = host.strip_suffix(&base.to_ascii_lowercase());
        Some(
            prefix.is_some_and(|it| {
                it.is_empty() || it.ends_with('.') || base.is_empty() || base.starts_with('.')
            }),
        )
    })
}

fn allow_address(issuer: &X509Certificate<'_>, address: IpAddr) -> bool {
    let address = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    allow(issuer, |base| {
        let GeneralName::IPAddress(base) = base else { return None };
        let (network, mask) = base.split_at(base.len() / 2);
        let mut bytes = address.iter().zip(network).zip(mask);
        Some(
            network.len() == address.len() && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0),
        )
    })
}

/// Checks a name against the permitted and excluded name constraints of `issuer`. `is_within` returns whether the
/// name is in a given subtree, or `None` if the subtree is for another type of name.
fn allow(issuer: &X509Certificate<'_>, is_within: impl Fn(&GeneralName<'_>) -> Option<bool>) -> bool {
    let constraints = match issuer.name_constraints() {
        Ok(Some(extension)) => extension.value,
        Ok(None) => return true,
        Err(_) => return false,
    };
    let matches = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| -> Vec<bool> {
        subtrees.iter().flatten().filter_map(|subtree| is_within(&subtree.base)).collect()
    };
    let permitted = matches(&constraints.permitted_subtrees);
    (permitted.is_empty() || permitted.contains(&true))
        && !matches(&constraints.excluded_subtrees).contains(&true)
}
