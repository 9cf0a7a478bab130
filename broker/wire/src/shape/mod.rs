//! Checks a message's lengths before it is decoded.
//!
//! kafka-protocol allocates an array of the declared length before it reads any element, and a failed allocation
//! aborts the process. To prevent that, this module first walks the message without allocating. It accepts the
//! message only if every declared element is present and their total number is within a limit.

mod table;

use crate::records::schema::{
    Field as _, Layout, SchemaError, Width, get_bytes, get_length, get_tagged, get_uvarint,
};
use table::{Field, Type};

/// The maximum total number of array elements and tagged fields in a request, including nested ones.
pub const REQUEST_ELEMENTS_MAX: usize = 500_000;
/// The limit on the array elements and tagged fields of a response, which may describe a whole cluster.
pub const RESPONSE_ELEMENTS_MAX: usize = 4_000_000;
/// The maximum length of a string. Kafka has the same limit, and coordinator records cannot store longer strings.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// The reason that a message is not decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShapeError {
    #[error("it has more than {0} array elements and tagged fields")]
    Elements(usize),
    #[error("it has a string of {0} bytes, and at most {STRING_BYTES_MAX} are allowed")]
    String(usize),
    #[error("a length is invalid, or goes beyond the end of the message")]
    Length,
    #[error("the size of tagged field {0} is not that of its value")]
    TagSize(u32),
    #[error("it has the tag {0}, and at most {max} is allowed", max = i32::MAX)]
    Tag(u32),
    #[error("a nullable struct begins with {0}, and -1 or 1 is expected")]
    Presence(i8),
}

impl From<SchemaError> for ShapeError {
    fn from(_: SchemaError) -> Self {
        Self::Length
    }
}

/// Checks the body of a message, and returns its number of elements. Plimsoll-specific APIs are not checked, because
/// their decoders allocate only for elements that they have actually read.
pub(crate) fn check(
    api_key: i16,
    is_request: bool,
    version: i16,
    mut body: &[u8],
) -> Result<usize, ShapeError> {
    let Some(message) = table::find(api_key, is_request) else { return Ok(0) };
    let flexible = message.is_flexible(version);
    let mut walk = Walk { layout: Layout { version, flexible }, is_request, elements: 0 };
    walk.value(&message.body, &mut body)?;
    Ok(walk.elements)
}

/// Whether this request version is flexible, in which case both its header and its body have tagged fields.
pub(crate) fn is_flexible_request(api_key: i16, version: i16) -> bool {
    table::find(api_key, true).is_some_and(|message| message.is_flexible(version))
}

struct Walk {
    layout: Layout,
    is_request: bool,
    elements: usize,
}

impl Walk {
    fn value(&mut self, kind: &Type, input: &mut &[u8]) -> Result<(), ShapeError> {
        let skipped_bytes = match kind {
            Type::Fixed(bytes) => *bytes,
            Type::Bytes => self.length(Width::Int, input)?,
            Type::String => match self.length(Width::Short, input)? {
                bytes if self.is_request && bytes > STRING_BYTES_MAX => {
                    return Err(ShapeError::String(bytes));
                }
                bytes => bytes,
            },
            Type::Array(element) => {
                let count = self.length(Width::Int, input)?;
                self.count(count)?;
                return (0..count).try_for_each(|_| self.value(element, input));
            }
            // Accept only 1 (present) or a negative value (null) in the byte before a nullable struct. Decoders
            // disagree on other values, so a decoder could go on to read bytes that were not validated here.
            Type::Nullable(present) => match i8::decode(self.layout, input)? {
                1 => return self.value(present, input),
                ..=-1 => 0,
                other => return Err(ShapeError::Presence(other)),
            },
            Type::Struct(fields) => return self.fields(fields, input),
        };
        get_bytes(skipped_bytes, input)?;
        Ok(())
    }

    fn fields(&mut self, fields: &[Field], input: &mut &[u8]) -> Result<(), ShapeError> {
        let version = self.layout.version;
        for field in fields.iter().filter(|field| field.tag.is_none() && field.versions.contains(&version)) {
            self.value(&field.kind, input)?;
        }
        let tagged = if self.layout.flexible { get_uvarint(input)? } else { 0 };
        self.count(tagged as usize)?;
        for _ in 0..tagged {
            let (tag, mut bytes) = get_tagged(input)?;
            // Reject tags above `i32::MAX`. When re-encoding a request in order to forward it, kafka-protocol would
            // include such a field in the count of tagged fields but not write it, which makes the request malformed.
            i32::try_from(tag).map_err(|_| ShapeError::Tag(tag))?;
            let Some(field) = fields.iter().find(|field| field.tag == Some(tag)) else { continue };
            self.value(&field.kind, &mut bytes)?;
            // Reject a tagged field that is longer than its value. kafka-protocol ignores the declared size of a
            // known tag, so it would decode the leftover bytes, which were not validated here, as the next field.
            if !bytes.is_empty() {
                return Err(ShapeError::TagSize(tag));
            }
        }
        Ok(())
    }

    /// Reads a length prefix and checks it against the remaining input. Null counts as 0.
    fn length(&self, width: Width, input: &mut &[u8]) -> Result<usize, ShapeError> {
        let length = get_length(width, self.layout, input)?.unwrap_or_default();
        if length > input.len() { Err(ShapeError::Length) } else { Ok(length) }
    }

    fn count(&mut self, elements: usize) -> Result<(), ShapeError> {
        let max = if self.is_request { REQUEST_ELEMENTS_MAX } else { RESPONSE_ELEMENTS_MAX };
        self.elements = self.elements.saturating_add(elements);
        if self.elements > max { Err(ShapeError::Elements(max)) } else { Ok(()) }
    }
}
