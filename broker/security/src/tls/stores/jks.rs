//! Reads Java's JKS format. The `jks` crate is used only to decrypt keys, because its parser does not validate length
//! fields and cannot handle a missing or non-ASCII password.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use bytes::Buf as _;
use jks::common::{PRIVATE_KEY_TAG, TRUSTED_CERT_TAG, VERSION_02, WHITENER_MESSAGE};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::tls::error::Fault;

pub(super) const MAGIC: &[u8] = b"\xfe\xed\xfe\xed";
pub(super) const JCEKS_MAGIC: &[u8] = b"\xce\xce\xce\xce";

/// A trusted certificate, or an encrypted key with its chain.
pub(super) struct Entry<'a> {
    pub(super) encrypted_key: Option<&'a [u8]>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// Whether the store's digest was made with `password`.
pub(super) fn is_intact(store: &[u8], password: &str) -> bool {
    store.split_last_chunk::<SHA1_OUTPUT_LEN>().is_some_and(|(body, stored)| {
        let signed = [&utf16(password.as_bytes()), WHITENER_MESSAGE, body].concat();
        verify_slices_are_equal(digest(&SHA1_FOR_LEGACY_USE_ONLY, &signed).as_ref(), stored).is_ok()
    })
}

pub(super) fn entries(store: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut rest = store.strip_prefix(MAGIC)?;
    let version = rest.try_get_u32().ok()?;
    (0..rest.try_get_u32().ok()?).map(|_| entry(&mut rest, version)).collect()
}

fn entry<'a>(rest: &mut &'a [u8], version: u32) -> Option<Entry<'a>> {
    let tag = rest.try_get_u32().ok()?;
    let _alias = field(rest, 2)?;
    let _created_ms = rest.try_get_u64().ok()?;
    let (encrypted_key, count) = match tag {
        PRIVATE_KEY_TAG => (Some(field(rest, 4)?), rest.try_get_u32().ok()?),
        TRUSTED_CERT_TAG => (None, 1),
        _ => return None,
    };
    let certificate = |_| {
        if version == VERSION_02 {
            let _type = field(rest, 2)?;
        }
        Some(field(rest, 4)?.to_vec().into())
    };
    Some(Entry { encrypted_key, chain: (0..count).map(certificate).collect::<Option<_>>()? })
}

/// Reads a length-prefixed field whose length prefix is `width` bytes wide.
fn field<'a>(rest: &mut &'a [u8], width: usize) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_uint(width).ok()?).ok()?;
    rest.split_off(..length)
}

pub(super) fn decrypt(encrypted: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, Fault> {
    let key = jks::keyprotector::decrypt(encrypted, password.as_bytes(), utf16);
    Ok(PrivateKeyDer::Pkcs8(key.map_err(|_| Fault::password("ssl.key.password"))?.into()))
}

fn utf16(password: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(password).encode_utf16().flat_map(u16::to_be_bytes).collect()
}
