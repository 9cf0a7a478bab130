//! Loads key stores and trust stores. The format is detected from the content and `ssl.*.type` is ignored, because
//! `keytool` writes PKCS12 even into files named `.jks`.

mod ber;
mod jks;
mod pbe;
mod pem;
mod pkcs12;

use std::io::Read as _;
use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::{Fault, TlsError};
use super::{Settings, setting};
use crate::jvm;

const STORE_BYTES_MAX: u64 = 16 << 20;
/// The usual paths of the system CA bundle, which is used in place of Java's default `cacerts` trust store.
const SYSTEM_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"];

pub(super) type Chain = Vec<CertificateDer<'static>>;

/// A private key and its certificate chain, with the config key and file that they came from.
pub(super) struct KeyEntry {
    pub(super) origin: String,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Chain,
}

/// The content of a trust store, with the config key and file that it came from.
pub(super) struct Trusted {
    pub(super) origin: String,
    /// True if no trust store is configured, in which case `certificates` holds the system's certificate authorities.
    pub(super) is_default: bool,
    pub(super) certificates: Chain,
}

enum Format {
    Pem,
    Jks,
    Pkcs12,
}

/// The entries of the configured key store. Empty only if no key store is configured.
pub(super) fn keys(settings: &Settings) -> Result<Vec<KeyEntry>, TlsError> {
    let get = |key| setting(settings, key);
    let key_password = get("ssl.key.password");
    let (origin, found) = match (
        get("ssl.keystore.location"),
        get("ssl.keystore.key"),
        get("ssl.keystore.certificate.chain"),
    ) {
        (None, None, None) => return Ok(Vec::new()),
        (Some(path), None, None) => {
            let found =
                read(path).and_then(|bytes| keys_of(&bytes, get("ssl.keystore.password"), key_password));
            (format!("ssl.keystore.location={path}"), found)
        }
        (None, Some(key), Some(chain)) => (
            "ssl.keystore.key and ssl.keystore.certificate.chain".to_owned(),
            pem_keys(key, chain, key_password),
        ),
        _ => {
            let remedy = "Set either ssl.keystore.location, or both ssl.keystore.key and ssl.keystore.certificate.chain";
            return Err(
                Fault::new("the key store is given twice or only in part", remedy).at("ssl.keystore.key")
            );
        }
    };
    let mut found = found.map_err(|fault| fault.at(&origin))?;
    found.retain(|(_, chain)| !chain.is_empty());
    if found.is_empty() {
        let remedy = "A key store needs both: check that this is not the trust store";
        return Err(Fault::new("there is no private key with a certificate", remedy).at(&origin));
    }
    Ok(found.into_iter().map(|(key, chain)| KeyEntry { origin: origin.clone(), key, chain }).collect())
}

/// Loads the trust store from the `ssl.truststore.*` settings. Falls back to the one named in the JVM options, and
/// then to the system CA bundle.
pub(super) fn trusted(settings: &Settings) -> Result<Trusted, TlsError> {
    const LOCATION: &str = "ssl.truststore.location";
    const CERTIFICATES: &str = "ssl.truststore.certificates";
    const PASSWORD: &str = "ssl.truststore.password";
    let from_file = |key: &str, path: &str, password_key: &str| {
        let password = settings.get(password_key).map(|password| password.trim());
        (format!("{key}={path}"), read(path).and_then(|bytes| trusted_of(&bytes, password, password_key)))
    };

    let (origin, found) = match (setting(settings, LOCATION), setting(settings, CERTIFICATES)) {
        (Some(path), None) => from_file(LOCATION, path, PASSWORD),
        (None, Some(text)) => (CERTIFICATES.to_owned(), pem::certificates(text)),
        (Some(_), Some(_)) => {
            return Err(
                Fault::new("ssl.truststore.location is set as well", "Remove one of them").at(CERTIFICATES)
            );
        }
        (None, None) => {
            // Fail rather than fall back to the default CAs if any trust store key is present, even with an empty
            // value. The operator meant to use a specific store, and the value may be empty by mistake, such as from
            // an unset template variable.
            if let Some(key) =
                [LOCATION, CERTIFICATES, PASSWORD].into_iter().find(|key| settings.contains_key(*key))
            {
                let remedy =
                    "Name a trust store, or remove the key to trust the system's certificate authorities";
                return Err(Fault::new("the key is set, but no trust store is named", remedy).at(key));
            }
            let Some(path) = settings.get(jvm::TRUST_STORE) else { return Ok(system_bundle()) };
            // An empty path or `NONE` gives an empty trust store, which is enough for a listener without client
            // authentication.
            if ["", "NONE"].contains(&path.as_str()) {
                let origin = format!("{}={path}", jvm::TRUST_STORE);
                return Ok(Trusted { origin, is_default: true, certificates: Vec::new() });
            }
            from_file(jvm::TRUST_STORE, path, jvm::TRUST_STORE_PASSWORD)
        }
    };

    let certificates = found.map_err(|fault| fault.at(&origin))?;
    if certificates.is_empty() {
        let remedy = "Add the certificate authority with `keytool -importcert`, or give its PEM file";
        return Err(Fault::new("there is no trusted certificate", remedy).at(&origin));
    }
    Ok(Trusted { origin, is_default: false, certificates })
}

fn system_bundle() -> Trusted {
    let certificates = |path: &&str| pem::certificates(&String::from_utf8_lossy(&read(path).ok()?)).ok();
    Trusted {
        origin: "the system's certificate authorities".to_owned(),
        is_default: true,
        certificates: SYSTEM_BUNDLES.iter().find_map(certificates).unwrap_or_default(),
    }
}

fn read(path: &str) -> Result<Vec<u8>, Fault> {
    let unreadable = |error| {
        Fault::new(
            format!("cannot read the file: {error}"),
            "Check the path, and that this process may read it",
        )
    };
    // Accept only regular files: opening a FIFO would block, and reading a device may never reach EOF.
    let metadata = Path::new(path).metadata().map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > STORE_BYTES_MAX {
        return Err(Fault::new("this is not a regular file of up to 16 MiB", "Check the path"));
    }
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(unreadable)?;
    file.take(STORE_BYTES_MAX).read_to_end(&mut bytes).map_err(unreadable)?;
    Ok(bytes)
}

fn format(bytes: &[u8]) -> Result<Format, Fault> {
    if bytes.starts_with(jks::MAGIC) {
        Ok(Format::Jks)
    } else if bytes.starts_with(jks::JCEKS_MAGIC) {
        Err(Fault::new(
            "JCEKS is not supported",
            "Convert it with `keytool -importkeystore -deststoretype PKCS12`",
        ))
    } else if String::from_utf8_lossy(bytes).contains(pem::BEGIN) {
        Ok(Format::Pem)
    } else if bytes.starts_with(b"\x30") {
        Ok(Format::Pkcs12)
    } else {
        Err(Fault::new("the file is not in PEM, PKCS12 or JKS format", "Check the path, or convert the file"))
    }
}

fn pem_keys(
    key: &str,
    chain: &str,
    password: Option<&str>,
) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, Fault> {
    let chain = pem::certificates(chain)?;
    Ok(pem::private_key(key, password)?.map(|key| (key, chain)).into_iter().collect())
}

fn keys_of(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, Fault> {
    const PASSWORD: &str = "ssl.keystore.password";
    match format(bytes)? {
        Format::Pem => {
            let text = String::from_utf8_lossy(bytes);
            pem_keys(&text, &text, key_password)
        }
        Format::Jks => {
            let password = password.unwrap_or_default();
            let entries = jks_entries(bytes, Some(password), PASSWORD)?.into_iter();
            let keys = entries.filter_map(|entry| Some((entry.encrypted_key?, entry.chain)));
            keys.map(|(key, chain)| Ok((jks::decrypt(key, key_password.unwrap_or(password))?, chain)))
                .collect()
        }
        Format::Pkcs12 => {
            let password = password.unwrap_or_default();
            let store =
                pkcs12::Store::read(bytes, Some(password)).map_err(|failure| failure.explain(PASSWORD))?;
            // Also try the store password, because keytool ignores `-keypass` for PKCS12.
            let passwords = Vec::from_iter(key_password.into_iter().chain([password]));
            store.keys(&passwords).map_err(|failure| failure.explain("ssl.key.password"))
        }
    }
}

/// Reads the trusted certificates from a store. As in Java, a private key entry's leaf certificate is trusted too,
/// but not the rest of its chain.
fn trusted_of(bytes: &[u8], password: Option<&str>, password_key: &str) -> Result<Chain, Fault> {
    match format(bytes)? {
        Format::Pem => pem::certificates(&String::from_utf8_lossy(bytes)),
        Format::Jks => {
            let entries = jks_entries(bytes, password.filter(|it| !it.is_empty()), password_key)?;
            Ok(entries.into_iter().filter_map(|entry| entry.chain.into_iter().next()).collect())
        }
        Format::Pkcs12 => {
            let store =
                pkcs12::Store::read(bytes, password).map_err(|failure| failure.explain(password_key))?;
            let trusted = store.trusted();
            if trusted.is_empty() && store.is_partial {
                Err(Fault::password(password_key))
            } else {
                Ok(trusted)
            }
        }
    }
}

fn jks_entries<'a>(bytes: &'a [u8], password: Option<&str>, key: &str) -> Result<Vec<jks::Entry<'a>>, Fault> {
    if password.is_some_and(|password| !jks::is_intact(bytes, password)) {
        return Err(Fault::password(key));
    }
    jks::entries(bytes).ok_or_else(|| Fault::damaged("an incomplete JKS entry"))
}
