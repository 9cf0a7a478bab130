//! Matches a certificate with the host that was dialled, as Java's `HostnameChecker` does.

use std::net::IpAddr;

use rustls::pki_types::ServerName;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::certificate::{address, alternative_names, common_name};
use super::constraints;

/// Whether the certificate is valid for the host. `issuers` come from the validated path, and `is_public` is set
/// if that path ends at a system CA.
pub(super) fn matches(
    own: &X509Certificate<'_>,
    issuers: &[X509Certificate<'_>],
    host: &ServerName<'_>,
    is_public: bool,
) -> bool {
    let names = alternative_names(own);
    let host = match host {
        ServerName::DnsName(host) => host.as_ref().trim_end_matches('.').to_ascii_lowercase(),
        ServerName::IpAddress(host) => {
            let host = Some(IpAddr::from(*host));
            return names
                .iter()
                .any(|name| matches!(name, GeneralName::IPAddress(it) if address(it) == host));
        }
        _ => return false,
    };

    let mut templates = Vec::from_iter(names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    }));
    if templates.is_empty() {
        templates.extend(common_name(own));
    }
    // Besides matching the certificate, the host must satisfy the issuers' name constraints. Path validation does not
    // ensure that: it does not expand a wildcard such as `a*.example.com`, so the certificate could match a host that
    // an issuer excludes.
    templates.iter().any(|template| matches_template(&host, &template.to_ascii_lowercase(), is_public))
        && issuers.iter().all(|issuer| constraints::allow_host(issuer, &host))
}

/// Matches `host` against a certificate's DNS name. A wildcard is honoured only in the first label, and only if a
/// domain follows.
fn matches_template(host: &str, template: &str, is_public: bool) -> bool {
    // Reject underscores, because Java allows only letters, digits and hyphens in a host name.
    if host.contains('_') {
        return false;
    }
    let (Some((label, domain)), Some((pattern, wanted))) = (host.split_once('.'), template.split_once('.'))
    else {
        return host == template;
    };
    let Some((prefix, pattern)) = pattern.split_once('*') else { return host == template };
    // Under a public CA, reject a wildcard for a whole top-level domain, such as `*.com`.
    if domain != wanted || (is_public && !domain.contains('.')) {
        return false;
    }

    let (middle, suffix) = pattern.rsplit_once('*').unwrap_or(("", pattern));
    let rest = label.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    rest.and_then(|rest| middle.split('*').try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::matches_template;

    #[test]
    fn a_public_authority_cannot_vouch_for_a_whole_top_level_domain() {
        assert!(matches_template("example.com", "*.com", false));
        assert!(!matches_template("example.com", "*.com", true));
        assert!(matches_template("login.example.com", "*.example.com", true));
    }
}
