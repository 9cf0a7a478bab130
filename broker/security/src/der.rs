//! Encodes the few ASN.1 values that are compared or printed as bytes.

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
