//! Selects TLS versions and cipher suites by Java's names.

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::error::{Fault, TlsError};
use super::{Settings, setting};

pub(super) fn versions(settings: &Settings) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    select(
        settings,
        "ssl.enabled.protocols",
        vec![("TLSv1.3".to_owned(), &TLS13), ("TLSv1.2".to_owned(), &TLS12)],
    )
}

pub(super) fn provider(settings: &Settings) -> Result<CryptoProvider, TlsError> {
    let provider = default_provider();
    let name =
        |suite: &SupportedCipherSuite| suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
    let supported = provider.cipher_suites.iter().map(|suite| (name(suite), *suite)).collect();
    Ok(CryptoProvider { cipher_suites: select(settings, "ssl.cipher.suites", supported)?, ..provider })
}

/// The supported items that the setting `key` lists, in the listed order; all of them if it is not set. Unsupported
/// items are skipped, which is safe because it can only narrow what peers may negotiate.
fn select<T: Copy>(settings: &Settings, key: &str, supported: Vec<(String, T)>) -> Result<Vec<T>, TlsError> {
    let Some(listed) = setting(settings, key) else {
        return Ok(supported.into_iter().map(|(_, item)| item).collect());
    };
    let mut selected = Vec::new();
    for name in listed.split(',').map(str::trim) {
        match supported.iter().find(|(known, _)| known == name) {
            Some((_, item)) => selected.push(*item),
            None => tracing::warn!(key, name, "skipping an unsupported TLS version or cipher suite"),
        }
    }
    if selected.is_empty() {
        let names: Vec<_> = supported.into_iter().map(|(name, _)| name).collect();
        return Err(Fault::new(
            format!("none of {listed} is supported"),
            format!("Add one of {}", names.join(", ")),
        )
        .at(key));
    }
    Ok(selected)
}
