//! Parses PKCS12 stores (RFC 7292), yielding the same key and certificate entries as Java does.

use std::collections::BTreeMap;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::Chain;
use super::ber::Element;
use super::pbe::{self, Failure, need};
use crate::tls::certificate::parse;
use crate::tls::name::Canonical;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// The attribute with which Java marks a trusted certificate.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

/// A key or a certificate with its attributes.
struct Bag {
    content: Vec<u8>,
    alias: Option<String>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
    is_encrypted: bool,
}

#[derive(Default)]
pub(super) struct Store {
    keys: Vec<Bag>,
    certificates: Vec<Bag>,
    /// Whether an encrypted part was left out for lack of a password.
    pub(super) is_partial: bool,
}

impl Store {
    /// Parses a PKCS12 store. As in Java, without a password the MAC is not checked and encrypted parts are
    /// skipped.
    pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Self, Failure> {
        let [_version, content, mac @ ..] = &need(need(Element::parse(bytes))?.children())?[..] else {
            return Err(Failure::Malformed);
        };
        let content = match typed(content)? {
            (kind, content) if kind == DATA => need(content.bytes())?,
            (kind, _) => return Err(Failure::Unsupported(kind)),
        };
        if let Some((mac, password)) = mac.first().zip(password) {
            pbe::check_mac(mac, &content, password)?;
        }

        let mut store = Self::default();
        for part in need(need(Element::parse(&content))?.children())? {
            let (kind, part) = typed(&part)?;
            match (kind.as_str(), password) {
                (DATA, _) => need(store.add_bags(&need(part.bytes())?))?,
                (ENCRYPTED_DATA, Some(password)) => need(store.add_bags(&decrypt(&part, password)?))?,
                (ENCRYPTED_DATA, None) => store.is_partial = true,
                _ => return Err(Failure::Unsupported(kind)),
            }
        }
        Ok(store)
    }

    fn add_bags(&mut self, bags: &[u8]) -> Option<()> {
        for bag in Element::parse(bags)?.children()? {
            let (kind, parts) = bag.identified()?;
            let value = parts.first()?;
            let (list, content) = match kind.as_str() {
                KEY_BAG | ENCRYPTED_KEY_BAG => (&mut self.keys, value.content().to_vec()),
                CERTIFICATE_BAG => (&mut self.certificates, typed(&value.first_child()?).ok()?.1.bytes()?),
                _ => continue,
            };

            let is_encrypted = kind == ENCRYPTED_KEY_BAG;
            let mut bag = Bag { content, alias: None, key_id: None, is_trusted: false, is_encrypted };
            for attribute in parts.get(1).and_then(Element::children).unwrap_or_default() {
                let (name, values) = attribute.identified()?;
                let value = || values.first()?.first_child()?.bytes();
                match name.as_str() {
                    FRIENDLY_NAME => bag.alias = Some(utf16(&value()?).to_lowercase()),
                    LOCAL_KEY_ID => bag.key_id = Some(value()?),
                    TRUSTED_KEY_USAGE => bag.is_trusted = true,
                    _ => {}
                }
            }
            list.push(bag);
        }
        Some(())
    }

    /// Decrypts the private keys, trying each of `passwords`. Returns them with their certificate chains, sorted
    /// by alias.
    pub(super) fn keys(&self, passwords: &[&str]) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, Failure> {
        let mut bags = Vec::from_iter(&self.keys);
        bags.sort_by_key(|bag| &bag.alias);
        let mut keys = Vec::new();
        let mut failure = None;
        for bag in bags {
            let Some(own) = self.certificate_of(bag) else { continue };
            match private_key(bag, passwords) {
                Ok(key) => keys.push((key, self.chain(own))),
                Err(error) => failure = Some(error),
            }
        }
        failure.filter(|_| keys.is_empty()).map_or(Ok(keys), Err)
    }

    /// The certificates marked as trusted, plus the leaf certificate of each private key.
    pub(super) fn trusted(&self) -> Chain {
        let marked = self.certificates.iter().filter(|bag| bag.is_trusted).map(|bag| (bag, bag));
        let keys = self.keys.iter().filter(|key| key.is_encrypted);
        let own = keys.filter_map(|key| Some((key, self.certificate_of(key)?)));

        // An entry replaces an earlier one with the same alias.
        let mut entries = BTreeMap::new();
        for (position, (entry, certificate)) in own.chain(marked).enumerate() {
            entries.insert(entry.alias.as_ref().ok_or(position), certificate);
        }
        entries.into_values().map(|bag| CertificateDer::from(bag.content.clone())).collect()
    }

    fn certificate_of(&self, key: &Bag) -> Option<&Bag> {
        let candidates = || self.certificates.iter().filter(|bag| !bag.is_trusted);
        let has_id = |bag: &&Bag| key.key_id.is_some() && bag.key_id == key.key_id;
        let has_alias = |bag: &&Bag| key.alias.is_some() && bag.alias == key.alias;
        let is_only_key = key.key_id.is_none() && self.keys.len() == 1;
        (candidates().filter(has_id).find(has_alias))
            .or_else(|| candidates().find(has_id))
            .or_else(|| candidates().find(has_alias))
            .or_else(|| candidates().next().filter(|first| is_only_key && first.key_id.is_none()))
    }

    /// Builds the chain from `own` through its issuers, which the store may hold in any order.
    fn chain(&self, own: &Bag) -> Chain {
        let mut unused = Vec::from_iter(self.certificates.iter().filter(|bag| bag.content != own.content));
        let mut chain = vec![CertificateDer::from(own.content.clone())];
        let mut last = parse(&own.content);
        while let Some(subject) = last.filter(|last| last.subject().as_raw() != last.issuer().as_raw()) {
            let is_issuer =
                |bag: &&Bag| parse(&bag.content).is_some_and(|issuer| has_issued(&issuer, &subject));
            let Some(issuer) = unused.iter().copied().find(is_issuer) else { break };
            unused.retain(|bag| bag.content != issuer.content);
            chain.push(issuer.content.clone().into());
            last = parse(&issuer.content);
        }
        chain
    }
}

/// The type and the content of a `ContentInfo` or a `CertBag`.
fn typed<'a>(element: &Element<'a>) -> Result<(String, Element<'a>), Failure> {
    let (kind, rest) = need(element.identified())?;
    Ok((kind, need(rest.first().and_then(Element::first_child))?))
}

/// Decrypts an `EncryptedData` (RFC 2315, section 13).
fn decrypt(encrypted: &Element<'_>, password: &str) -> Result<Vec<u8>, Failure> {
    let [_version, information, ..] = &need(encrypted.children())?[..] else {
        return Err(Failure::Malformed);
    };
    let [_kind, algorithm, data] = &need(information.children())?[..] else { return Err(Failure::Malformed) };
    pbe::decrypt(algorithm, &need(data.bytes())?, password)
}

fn private_key(bag: &Bag, passwords: &[&str]) -> Result<PrivateKeyDer<'static>, Failure> {
    if !bag.is_encrypted {
        return Ok(PrivateKeyDer::Pkcs8(bag.content.clone().into()));
    }
    let encrypted = need(Element::parse(&bag.content))?;
    let mut attempts = passwords.iter().map(|password| pbe::decrypt_key(&encrypted, password));
    attempts
        .find(|attempt| !matches!(attempt, Err(Failure::WrongPassword)))
        .unwrap_or(Err(Failure::WrongPassword))
}

/// Whether `issuer` issued `subject`, judging only by names and key identifiers. The TLS peer verifies the
/// signatures.
fn has_issued(issuer: &X509Certificate<'_>, subject: &X509Certificate<'_>) -> bool {
    let own = issuer.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0),
        _ => None,
    });
    let wanted = subject.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => Some(authority.key_identifier.as_ref()?.0),
        _ => None,
    });
    Canonical::of(issuer.subject()) == Canonical::of(subject.issuer())
        && own.zip(wanted).is_none_or(|(own, wanted)| own == wanted)
}

fn utf16(bytes: &[u8]) -> String {
    String::from_utf16_lossy(&Vec::from_iter(bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes)))
}
