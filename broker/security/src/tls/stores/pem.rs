//! Reads certificates and private keys in PEM, from files or from property values.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::ber::Element;
use super::pbe;
use crate::tls::error::Fault;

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
    let lines = body.lines().filter(|line| !line.contains(':'));
    let text: String = lines.flat_map(str::split_whitespace).collect();
    // The decoder's error is not passed on, because it quotes a byte of what may be a key.
    STANDARD_PAD_INDIFFERENT.decode(text).map_err(|_| Fault::damaged("invalid Base64"))
}

/// Parses the certificates in PEM text, including `X509 CERTIFICATE` and `TRUSTED CERTIFICATE` sections. As in
/// Java, the OpenSSL trust settings at the end of the latter are ignored.
pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let certificate = |(_, body)| {
        let mut der = decode(body)?;
        let after = Element::split(&der).map_or(0, |(_, rest)| rest.len());
        der.truncate(der.len() - after);
        Ok(der.into())
    };
    sections(text).filter(|(label, _)| label.ends_with("CERTIFICATE")).map(certificate).collect()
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
        "ENCRYPTED PRIVATE KEY" => pbe::need(Element::parse(&der))
            .and_then(|encrypted| pbe::decrypt_key(&encrypted, password.unwrap_or_default()))
            .map_err(|failure| failure.explain(KEY_PASSWORD))?,
        _ => {
            return Err(Fault::new(
                format!("a {label} cannot be used"),
                "Use an RSA, EC or Ed25519 key in PKCS#8",
            ));
        }
    }))
}
