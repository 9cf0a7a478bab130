//! Reads certificates and private keys in PEM, from files or from property values.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::Pkcs12Archive;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::Fault;

pub(super) const BEGIN: &str = "-----BEGIN ";
const KEY_PASSWORD: &str = "ssl.key.password";
const CONVERT: &str = "Convert it with `openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW`";

/// The label and Base64 text of each section. Line breaks are optional, because a property value has none.
fn sections(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split(BEGIN).skip(1).filter_map(|section| {
        let (label, rest) = section.split_once("-----")?;
        Some((label, rest.split_once("-----END ")?.0))
    })
}

fn decode(body: &str) -> Result<Vec<u8>, Fault> {
    // The decoder's error is not passed on, because it quotes a byte of what may be a key.
    STANDARD.decode(body.split_whitespace().collect::<String>()).map_err(|_| Fault::damaged("invalid Base64"))
}

pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let found = sections(text).filter(|(label, _)| *label == "CERTIFICATE");
    found.map(|(_, body)| Ok(decode(body)?.into())).collect()
}

pub(super) fn private_key(
    text: &str,
    password: Option<&str>,
) -> Result<Option<PrivateKeyDer<'static>>, Fault> {
    let Some((label, body)) = sections(text).find(|(label, _)| label.ends_with("PRIVATE KEY")) else {
        return Ok(None);
    };
    if body.contains("Proc-Type:") {
        return Err(Fault::new("the key is encrypted in OpenSSL's traditional format", CONVERT));
    }
    let der = decode(body)?;
    Ok(Some(match label {
        "PRIVATE KEY" => PrivateKeyDer::Pkcs8(der.into()),
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der.into()),
        "ENCRYPTED PRIVATE KEY" => PrivateKeyDer::Pkcs8(decrypt(&der, password.unwrap_or_default())?.into()),
        _ => {
            return Err(Fault::new(
                format!("a {label} cannot be used"),
                "Use an RSA, EC or Ed25519 key in PKCS#8",
            ));
        }
    }))
}

fn decrypt(encrypted: &[u8], password: &str) -> Result<Vec<u8>, Fault> {
    if let Ok(info) = EncryptedPrivateKeyInfoRef::try_from(encrypted)
        && info.encryption_algorithm.pbes2().is_some()
    {
        let key = info.decrypt(password).map_err(|_| Fault::password(KEY_PASSWORD))?;
        return Ok(key.as_bytes().to_vec());
    }
    // Kafka's users often have PBE-SHA1-3DES, a scheme of PKCS#12, which only that library implements.
    match Pkcs12Archive::from_pkcs12(&as_pkcs12(encrypted), password).map(|mut archive| archive.keys.pop()) {
        Ok(Some(bag)) => Ok(bag.key.as_der().to_vec()),
        Err(p12_keystore::error::Error::UnsupportedEncryptionScheme) => {
            Err(Fault::new("the key's encryption scheme is not supported", CONVERT))
        }
        _ => Err(Fault::password(KEY_PASSWORD)),
    }
}

/// A PKCS#12 archive without a MAC that holds only this `EncryptedPrivateKeyInfo` (RFC 7292, section 4).
fn as_pkcs12(encrypted: &[u8]) -> Vec<u8> {
    const VERSION_3: &[u8] = b"\x02\x01\x03";
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    use super::name::der;
    let sequence = |parts: &[&[u8]]| der(0x30, &parts.concat());
    let content_info = |item: &[u8]| sequence(&[DATA, &der(0xa0, &der(0x04, &sequence(&[item])))]);
    let bag = sequence(&[SHROUDED_KEY_BAG, &der(0xa0, encrypted)]);
    sequence(&[VERSION_3, &content_info(&content_info(&bag))])
}
