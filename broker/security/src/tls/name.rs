//! Prints and compares distinguished names as Java's `X500Principal` does. ACLs compare the printed text.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use x509_parser::asn1_rs::Tag;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use crate::der;

const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Whether the whole distinguished name was parsed. The parser stops silently at an empty or malformed RDN, and
/// the truncated name could equal another user's.
pub(super) fn is_complete(name: &X509Name<'_>) -> bool {
    let sizes = || {
        let parts = der::contents(der::contents(name.as_raw())?.first()?)?;
        parts.into_iter().map(|part| Some(der::contents(part)?.len())).collect::<Option<Vec<_>>>()
    };
    sizes().is_some_and(|sizes| name.iter().map(|part| part.iter().count()).eq(sizes))
}

pub(super) fn rfc2253(name: &X509Name<'_>) -> String {
    let parts = name.iter().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+"));
    let mut parts: Vec<String> = parts.collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let value = attribute.attr_value();
    if let Some((keyword, text)) = keyword.zip(text(value.tag(), value.data)) {
        return format!("{keyword}={}", escape(&text));
    }
    let identifier = value.tag().0 as u8 | if value.header.is_constructed() { 0x20 } else { 0 };
    der::element(identifier, value.data).iter().fold(
        format!("{}=#", keyword.unwrap_or(&oid)),
        |mut text, byte| {
            let _ = write!(text, "{byte:02x}");
            text
        },
    )
}

/// Decodes an ASN.1 string. Returns `None` for invalid text, because lossy decoding could make two names equal.
pub(super) fn text(tag: Tag, bytes: &[u8]) -> Option<String> {
    match tag {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        Tag::T61String => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, rest) = bytes.as_chunks::<2>();
            let units = units.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).collect::<Result<_, _>>().ok().filter(|_| rest.is_empty())
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::with_capacity(text.len());
    for (position, character) in text.char_indices() {
        if character == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&position) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// A distinguished name, normalized for comparison as in Java. `PrintableString` and `UTF8String` values are
/// interchangeable, and are compared ignoring letter case and extra spaces. Other types are compared byte for byte.
#[derive(PartialEq, Eq)]
pub(super) struct Canonical(Vec<BTreeSet<CanonicalAttribute>>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CanonicalAttribute {
    oid: Vec<u8>,
    tag: u32,
    value: Vec<u8>,
}

impl Canonical {
    pub(super) fn of(name: &X509Name<'_>) -> Self {
        let attribute = |attribute: &AttributeTypeAndValue<'_>| {
            let oid = attribute.attr_type().as_bytes().to_vec();
            let value = attribute.attr_value();
            match (value.tag(), str::from_utf8(value.data)) {
                (Tag::Utf8String | Tag::PrintableString, Ok(text)) => {
                    let words = Vec::from_iter(text.split(' ').filter(|word| !word.is_empty()));
                    CanonicalAttribute {
                        oid,
                        tag: Tag::Utf8String.0,
                        value: words.join(" ").to_lowercase().into(),
                    }
                }
                (tag, _) => CanonicalAttribute { oid, tag: tag.0, value: value.data.to_vec() },
            }
        };
        Self(name.iter().map(|part| part.iter().map(attribute).collect()).collect())
    }

    pub(super) fn is_within(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }

    /// Whether Java might consider this name to be in the subtree `base`, for checking excluded subtrees. Java
    /// normalizes Unicode before comparing and this code does not, so to be safe, an RDN that is not printable ASCII
    /// is assumed to match any RDN with the same attribute types.
    pub(super) fn may_be_within(&self, base: &Self) -> bool {
        let may_equal = |(own, other): (&BTreeSet<CanonicalAttribute>, &BTreeSet<CanonicalAttribute>)| {
            let mut bytes = own.iter().chain(other).flat_map(|attribute| &attribute.value);
            let has_same_types = own.iter().map(|it| &it.oid).eq(other.iter().map(|it| &it.oid));
            own == other || has_same_types && bytes.any(|byte| !(b' '..=b'~').contains(byte))
        };
        self.0.len() >= base.0.len() && self.0.iter().zip(&base.0).all(may_equal)
    }
}
