//! Minimal helpers for encoding and splitting ASN.1 DER elements.

use x509_parser::asn1_rs::{Any, FromDer as _};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const SEQUENCE: u8 = 0x30;

/// Encodes one element.
pub(crate) fn element(identifier: u8, content: &[u8]) -> Vec<u8> {
    let mut element = vec![identifier];
    let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    if content.len() < 0x80 {
        element.push(content.len() as u8);
    } else {
        element.push(0x80 | length.len() as u8);
        element.extend(length);
    }
    element.extend(content);
    element
}

/// Splits concatenated DER elements and returns their contents; `None` if any is malformed.
pub(crate) fn contents(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut contents = Vec::new();
    while !bytes.is_empty() {
        let (rest, element) = Any::from_der(bytes).ok()?;
        contents.push(element.data);
        bytes = rest;
    }
    Some(contents)
}
