//! Reads ASN.1 in BER, which unlike DER has indefinite lengths and strings in several parts.

use x509_parser::asn1_rs::{Any, FromBer as _, Oid, Tag};

/// The maximum nesting of constructed strings, which bounds the recursion. Real key stores use one level.
const STRING_DEPTH_MAX: usize = 8;

/// An ASN.1 element. The accessors return `None` if the element has the wrong type or is malformed.
#[derive(Clone)]
pub(super) struct Element<'a>(Any<'a>);

impl<'a> Element<'a> {
    /// The first element of `bytes`, and the bytes after it.
    pub(super) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        Any::from_ber(bytes).ok().map(|(rest, element)| (Self(element), rest))
    }

    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        Self::split(bytes).map(|(element, _)| element)
    }

    /// The elements of a sequence, a set or an explicit tag.
    pub(super) fn children(&self) -> Option<Vec<Self>> {
        let mut rest = self.0.header.is_constructed().then_some(self.0.data)?;
        let mut children = Vec::new();
        while !rest.is_empty() {
            let (child, after) = Self::split(rest)?;
            children.push(child);
            rest = after;
        }
        Some(children)
    }

    /// The encoded elements of a constructed element.
    pub(super) fn content(&self) -> &'a [u8] {
        self.0.data
    }

    pub(super) fn first_child(&self) -> Option<Self> {
        self.children()?.into_iter().next()
    }

    /// Splits a sequence that begins with an OID into the OID, in dotted form, and the remaining elements.
    pub(super) fn identified(&self) -> Option<(String, Vec<Self>)> {
        let mut children = self.children()?.into_iter();
        let identifier = children.next().filter(|first| first.0.tag() == Tag::Oid)?;
        Some((Oid::new(identifier.0.data.into()).to_id_string(), children.collect()))
    }

    pub(super) fn number(&self) -> Option<u32> {
        self.0.as_u32().ok()
    }

    /// The content of a string of any type, with its parts joined.
    pub(super) fn bytes(&self) -> Option<Vec<u8>> {
        self.joined(STRING_DEPTH_MAX)
    }

    fn joined(&self, depth: usize) -> Option<Vec<u8>> {
        if !self.0.header.is_constructed() {
            return Some(self.0.data.to_vec());
        }
        let depth = depth.checked_sub(1)?;
        let parts: Option<Vec<_>> = self.children()?.iter().map(|part| part.joined(depth)).collect();
        Some(parts?.concat())
    }
}
