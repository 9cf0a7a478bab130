//! Decodes a message of any version into a tree that borrows from its frame.
//!
//! The `kafka-protocol` crate is not used here, because it lacks the newest message versions and allocates memory
//! according to lengths that the client supplies.

use crate::protocol::schema::{Field, Kind};

/// The maximum number of values decoded from one message, to bound memory use.
const VALUES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) enum Value<'a> {
    /// The bytes of a number, UUID, string or byte array, without a length. Null is empty.
    Scalar(&'a [u8]),
    List(Vec<Self>),
    /// The fields of a struct by name, excluding tagged fields.
    Struct(Vec<(&'static str, Self)>),
}

impl<'a> Value<'a> {
    pub(super) fn fields(&self) -> &[(&'static str, Self)] {
        if let Self::Struct(fields) = self { fields } else { &[] }
    }

    pub(super) fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { &[] }
    }

    pub(super) const fn bytes(&self) -> Option<&'a [u8]> {
        if let Self::Scalar(bytes) = self { Some(bytes) } else { None }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        self.fields().iter().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub(super) fn scalar(&self, name: &str) -> Option<&'a [u8]> {
        self.get(name)?.bytes()
    }
}

/// Decodes a message. `bytes` begin with the header's tagged fields, if this version has them.
pub(super) fn decode<'a>(message: &Field, version: i16, bytes: &'a [u8]) -> Option<Value<'a>> {
    if !message.versions.contains(&version) {
        return None;
    }
    let mut decoder =
        Decoder { bytes, version, is_flexible: message.is_flexible(version), budget: VALUES_MAX };
    decoder.skip_tagged_fields()?;
    decoder.element(message)
}

struct Decoder<'a> {
    bytes: &'a [u8],
    version: i16,
    is_flexible: bool,
    /// The number of values that may still be decoded.
    budget: usize,
}

impl<'a> Decoder<'a> {
    fn field(&mut self, field: &Field) -> Option<Value<'a>> {
        if field.is_array {
            return (0..self.length(4)?).map(|_| self.element(field)).collect::<Option<_>>().map(Value::List);
        }
        if field.kind == Kind::Struct && field.is_nullable(self.version) && self.take(1)? == [0xff] {
            return Some(Value::Struct(Vec::new()));
        }
        self.element(field)
    }

    fn element(&mut self, field: &Field) -> Option<Value<'a>> {
        self.budget = self.budget.checked_sub(1)?;
        let length = match field.kind {
            Kind::Struct => return self.structure(field),
            Kind::Bool => 1,
            Kind::Int(width) => width,
            Kind::Uint16 => 2,
            Kind::Uuid => 16,
            Kind::String => self.length(2)?,
            Kind::Bytes | Kind::Records => self.length(4)?,
        };
        self.take(length).map(Value::Scalar)
    }

    fn structure(&mut self, parent: &Field) -> Option<Value<'a>> {
        let untagged = parent.children(self.version).filter(|field| field.tag().is_none());
        let fields = untagged.map(|field| Some((field.name, self.field(field)?))).collect::<Option<_>>()?;
        self.skip_tagged_fields()?;
        Some(Value::Struct(fields))
    }

    fn skip_tagged_fields(&mut self) -> Option<()> {
        let count = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..count {
            let _tag = self.varint()?;
            let length = self.varint()?;
            self.take(length)?;
        }
        Some(())
    }

    /// Reads a length prefix: a varint in flexible versions, otherwise `width` bytes. Returns 0 for null.
    fn length(&mut self, width: usize) -> Option<usize> {
        if self.is_flexible {
            return Some(self.varint()?.saturating_sub(1));
        }
        Some(match self.take(width)? {
            [0x80..=0xff, ..] => 0,
            bytes => bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)),
        })
    }

    fn varint(&mut self) -> Option<usize> {
        let length = self.bytes.iter().take(5).position(|byte| byte & 0x80 == 0)? + 1;
        Some(self.take(length)?.iter().rfold(0, |value, byte| value << 7 | usize::from(byte & 0x7f)))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.bytes.split_off(..length)
    }
}
