//! Encodes and decodes Kafka's versioned records and messages. Their declarations mirror Kafka's JSON schema
//! definitions.
//!
//! ```text
//! schema! {
//!     /// What the record says.
//!     pub struct Name(versions 0..=2, flexible 1..) {   // a struct without versions is part of others
//!         /// What the field says.
//!         leader: BrokerId [0..] = BrokerId(-1),         // in versions 0 and up, with its default
//!         directories: Option<Vec<DirectoryId>> [1.., tag 8],
//!     }
//! }
//! ```
//!
//! A field that does not exist in a given version is omitted when encoding, and gets its default value when decoding.
//! `Option` stands for a nullable type. Unknown tagged fields are skipped, as the protocol requires (KIP-482).

use std::ops::RangeInclusive;

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::ids::{
    BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicName,
};

/// Why decoding failed. The input is corrupt or from a newer version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// The bytes end within a value.
    #[error("the record ends within a value")]
    Truncated,
    /// An invalid length prefix: out of range, or negative for a non-nullable field.
    #[error("the record holds an impossible length")]
    Length,
    /// A string that is not UTF-8.
    #[error("the record holds a string that is not UTF-8")]
    Utf8,
    /// The record's type or version is unknown, probably because a newer Kafka wrote it.
    #[error("version {version} of record type {api_key} is unknown")]
    Unknown {
        /// The record's type.
        api_key: u32,
        /// The version that it was written in.
        version: i16,
    },
}

/// A value's encoding: the schema version, and whether it is flexible (KIP-482).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The version of the top-level record or message. Nested structs are encoded in the same version.
    pub version: i16,
    /// Whether the version is flexible, meaning that it uses compact lengths and ends each struct with tagged fields.
    pub flexible: bool,
}

/// A value that a schema can hold.
pub trait Field: Sized {
    /// Appends the value to `out`.
    fn encode(&self, layout: Layout, out: &mut Vec<u8>);

    /// Takes the value from the front of `input`.
    ///
    /// # Errors
    /// When `input` does not begin with such a value.
    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError>;

    /// Whether `version` can represent the value without loss.
    fn fits(&self, _version: i16) -> bool {
        true
    }
}

/// A value that can be null.
pub trait Nullable: Field {
    /// Appends the value or null to `out`.
    fn encode_nullable(value: Option<&Self>, layout: Layout, out: &mut Vec<u8>);

    /// Takes the value or null from the front of `input`.
    ///
    /// # Errors
    /// When `input` does not begin with such a value.
    fn decode_nullable(layout: Layout, input: &mut &[u8]) -> Result<Option<Self>, SchemaError>;
}

/// A top-level record or message, which declares its own version range.
pub trait Versioned: Field {
    /// The versions that are understood.
    const VERSIONS: RangeInclusive<i16>;

    /// The encoding of `version`.
    fn layout(version: i16) -> Layout;

    /// The lowest version that can represent the record, so that older readers can decode it.
    fn lowest_version(&self) -> i16;
}

impl<T: Nullable> Field for Option<T> {
    fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
        T::encode_nullable(self.as_ref(), layout, out);
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        T::decode_nullable(layout, input)
    }

    fn fits(&self, version: i16) -> bool {
        self.as_ref().is_none_or(|value| value.fits(version))
    }
}

macro_rules! numbers {
    ($($type:ty: $put:ident $get:ident),*) => {$(
        impl Field for $type {
            fn encode(&self, _: Layout, out: &mut Vec<u8>) {
                out.$put(*self);
            }

            fn decode(_: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
                input.$get().map_err(|_| SchemaError::Truncated)
            }
        }
    )*};
}

numbers!(i8: put_i8 try_get_i8, i16: put_i16 try_get_i16, u16: put_u16 try_get_u16, i32: put_i32 try_get_i32,
    i64: put_i64 try_get_i64, f64: put_f64 try_get_f64, u128: put_u128 try_get_u128);

macro_rules! newtypes {
    ($($type:ident($inner:ty)),*) => {$(
        impl Field for $type {
            fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
                self.0.encode(layout, out);
            }

            fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
                <$inner>::decode(layout, input).map(Self)
            }
        }
    )*};
}

newtypes!(
    BrokerId(i32),
    BrokerEpoch(i64),
    LeaderEpoch(i32),
    ProducerId(i64),
    ProducerEpoch(i16),
    Offset(i64),
    TopicId(Uuid),
    DirectoryId(Uuid)
);

impl Field for bool {
    fn encode(&self, _: Layout, out: &mut Vec<u8>) {
        out.put_u8((*self).into());
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        i8::decode(layout, input).map(|byte| byte != 0)
    }
}

impl Field for Uuid {
    fn encode(&self, _: Layout, out: &mut Vec<u8>) {
        out.put_slice(self.as_bytes());
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        u128::decode(layout, input).map(Uuid::from_u128)
    }
}

/// The width of a length prefix in non-flexible versions.
#[derive(Clone, Copy)]
pub(crate) enum Width {
    Short,
    Int,
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    reason = "records are smaller than a frame, which is below 2 GiB"
)]
fn put_length(length: Option<usize>, width: Width, layout: Layout, out: &mut Vec<u8>) {
    match (layout.flexible, width) {
        (true, _) => put_uvarint(length.map_or(0, |length| length as u32 + 1), out),
        (false, Width::Short) => out.put_i16(length.map_or(-1, |length| length as i16)),
        (false, Width::Int) => out.put_i32(length.map_or(-1, |length| length as i32)),
    }
}

pub(crate) fn get_length(
    width: Width,
    layout: Layout,
    input: &mut &[u8],
) -> Result<Option<usize>, SchemaError> {
    let length = match (layout.flexible, width) {
        (true, _) => i64::from(get_uvarint(input)?) - 1,
        (false, Width::Short) => i16::decode(layout, input)?.into(),
        (false, Width::Int) => i32::decode(layout, input)?.into(),
    };
    match usize::try_from(length) {
        Ok(length) => Ok(Some(length)),
        Err(_) if length == -1 => Ok(None),
        Err(_) => Err(SchemaError::Length),
    }
}

pub(crate) fn get_bytes<'a>(length: usize, input: &mut &'a [u8]) -> Result<&'a [u8], SchemaError> {
    let (bytes, rest) = input.split_at_checked(length).ok_or(SchemaError::Truncated)?;
    *input = rest;
    Ok(bytes)
}

macro_rules! byte_strings {
    ($($type:ty: $width:ident, $as_bytes:ident, $from_bytes:expr;)*) => {$(
        impl Field for $type {
            fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
                Self::encode_nullable(Some(self), layout, out);
            }

            fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
                Self::decode_nullable(layout, input)?.ok_or(SchemaError::Length)
            }
        }

        impl Nullable for $type {
            fn encode_nullable(value: Option<&Self>, layout: Layout, out: &mut Vec<u8>) {
                let bytes: Option<&[u8]> = value.map(|value| value.$as_bytes().as_ref());
                put_length(bytes.map(<[u8]>::len), Width::$width, layout, out);
                out.put_slice(bytes.unwrap_or_default());
            }

            fn decode_nullable(layout: Layout, input: &mut &[u8]) -> Result<Option<Self>, SchemaError> {
                let Some(length) = get_length(Width::$width, layout, input)? else { return Ok(None) };
                let from_bytes: fn(&[u8]) -> Result<Self, SchemaError> = $from_bytes;
                from_bytes(get_bytes(length, input)?).map(Some)
            }
        }
    )*};
}

byte_strings! {
    String: Short, as_str, |bytes| Ok(utf8(bytes)?.to_owned());
    TopicName: Short, as_str, |bytes| Ok(utf8(bytes)?.into());
    StrBytes: Short, as_bytes, |bytes| Ok(utf8(bytes)?.to_owned().into());
    Bytes: Int, as_ref, |bytes| Ok(Bytes::copy_from_slice(bytes));
}

fn utf8(bytes: &[u8]) -> Result<&str, SchemaError> {
    std::str::from_utf8(bytes).map_err(|_| SchemaError::Utf8)
}

impl<T: Field> Field for Vec<T> {
    fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
        Self::encode_nullable(Some(self), layout, out);
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        Self::decode_nullable(layout, input)?.ok_or(SchemaError::Length)
    }

    fn fits(&self, version: i16) -> bool {
        self.iter().all(|item| item.fits(version))
    }
}

impl<T: Field> Nullable for Vec<T> {
    fn encode_nullable(value: Option<&Self>, layout: Layout, out: &mut Vec<u8>) {
        put_length(value.map(Vec::len), Width::Int, layout, out);
        for item in value.into_iter().flatten() {
            item.encode(layout, out);
        }
    }

    fn decode_nullable(layout: Layout, input: &mut &[u8]) -> Result<Option<Self>, SchemaError> {
        let Some(length) = get_length(Width::Int, layout, input)? else { return Ok(None) };
        // Each item takes at least one byte, so reject a corrupt length before allocating.
        if length > input.len() {
            return Err(SchemaError::Truncated);
        }
        (0..length).map(|_| T::decode(layout, input)).collect::<Result<_, _>>().map(Some)
    }
}

/// Appends an unsigned varint: seven bits per byte, least significant bits first.
#[expect(clippy::cast_possible_truncation, reason = "the seven low bits are what is meant")]
pub fn put_uvarint(mut value: u32, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Reads an unsigned varint, as written by [`put_uvarint`].
///
/// # Errors
/// When `input` ends within the number, or the number has more than 32 bits.
pub fn get_uvarint(input: &mut &[u8]) -> Result<u32, SchemaError> {
    let mut value = 0u64;
    for shift in (0..35).step_by(7) {
        let byte = input.try_get_u8().map_err(|_| SchemaError::Truncated)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return u32::try_from(value).map_err(|_| SchemaError::Length);
        }
    }
    Err(SchemaError::Length)
}

/// Writes the tagged fields that end a flexible struct: the lowest tag first.
pub(crate) fn put_tagged(mut fields: Vec<(u32, Vec<u8>)>, out: &mut Vec<u8>) {
    fields.sort_unstable_by_key(|(tag, _)| *tag);
    put_uvarint(u32::try_from(fields.len()).unwrap_or(u32::MAX), out);
    for (tag, bytes) in fields {
        put_uvarint(tag, out);
        put_uvarint(u32::try_from(bytes.len()).unwrap_or(u32::MAX), out);
        out.put_slice(&bytes);
    }
}

/// Takes one tagged field.
pub(crate) fn get_tagged<'a>(input: &mut &'a [u8]) -> Result<(u32, &'a [u8]), SchemaError> {
    let tag = get_uvarint(input)?;
    let length = get_uvarint(input)? as usize;
    Ok((tag, get_bytes(length, input)?))
}

/// Declares versioned structs with their encoders and decoders. See the module documentation for the syntax.
macro_rules! schema {
    ($(
        $(#[$doc:meta])*
        pub struct $name:ident $((versions $versions:expr $(, flexible $flexible:expr)?))? {
            $(
                $(#[$field_doc:meta])*
                $field:ident: $type:ty [$present:expr $(, tag $tag:literal)?] $(= $default:expr)?
            ),* $(,)?
        }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::records::schema::schema!(@default $($default)?),)* }
            }
        }

        #[allow(unused_variables, unused_mut, reason = "a struct may have no field, or none that is tagged")]
        impl $crate::records::schema::Field for $name {
            fn encode(&self, layout: $crate::records::schema::Layout, out: &mut Vec<u8>) {
                let default = Self::default();
                let mut tagged: Vec<(u32, Vec<u8>)> = Vec::new();
                $(
                    if ($present).contains(&layout.version) {
                        $crate::records::schema::schema!(
                            @encode self.$field, default.$field, layout, out, tagged $(, $tag)?);
                    }
                )*
                if layout.flexible {
                    $crate::records::schema::put_tagged(tagged, out);
                }
            }

            fn decode(
                layout: $crate::records::schema::Layout,
                input: &mut &[u8],
            ) -> Result<Self, $crate::records::schema::SchemaError> {
                let mut value = Self::default();
                $(
                    if ($present).contains(&layout.version) {
                        $crate::records::schema::schema!(@decode value.$field, layout, input $(, $tag)?);
                    }
                )*
                if layout.flexible {
                    for _ in 0..$crate::records::schema::get_uvarint(input)? {
                        let (tag, mut bytes) = $crate::records::schema::get_tagged(input)?;
                        $($(
                            if tag == $tag {
                                value.$field = $crate::records::schema::Field::decode(layout, &mut bytes)?;
                            }
                        )?)*
                    }
                }
                Ok(value)
            }

            fn fits(&self, version: i16) -> bool {
                let default = Self::default();
                true $(&& if ($present).contains(&version) {
                    $crate::records::schema::Field::fits(&self.$field, version)
                } else {
                    self.$field == default.$field
                })*
            }
        }

        // A nullable struct is prefixed by a presence byte.
        impl $crate::records::schema::Nullable for $name {
            fn encode_nullable(
                value: Option<&Self>,
                layout: $crate::records::schema::Layout,
                out: &mut Vec<u8>,
            ) {
                use $crate::records::schema::Field as _;
                (if value.is_some() { 1i8 } else { -1 }).encode(layout, out);
                if let Some(value) = value {
                    value.encode(layout, out);
                }
            }

            fn decode_nullable(
                layout: $crate::records::schema::Layout,
                input: &mut &[u8],
            ) -> Result<Option<Self>, $crate::records::schema::SchemaError> {
                use $crate::records::schema::Field as _;
                if i8::decode(layout, input)? < 0 { Ok(None) } else { Self::decode(layout, input).map(Some) }
            }
        }

        $(
            impl $crate::records::schema::Versioned for $name {
                const VERSIONS: std::ops::RangeInclusive<i16> = $versions;

                fn layout(version: i16) -> $crate::records::schema::Layout {
                    let flexible = false $(|| ($flexible).contains(&version))?;
                    $crate::records::schema::Layout { version, flexible }
                }

                fn lowest_version(&self) -> i16 {
                    use $crate::records::schema::Field as _;
                    Self::VERSIONS.clone().find(|version| self.fits(*version)).unwrap_or(*Self::VERSIONS.end())
                }
            }
        )?
    )*};

    (@default) => { Default::default() };
    (@default $default:expr) => { $default };

    (@encode $value:expr, $default:expr, $layout:ident, $out:ident, $tagged:ident) => {
        $crate::records::schema::Field::encode(&$value, $layout, $out)
    };
    (@encode $value:expr, $default:expr, $layout:ident, $out:ident, $tagged:ident, $tag:literal) => {
        if $value != $default {
            let mut bytes = Vec::new();
            $crate::records::schema::Field::encode(&$value, $layout, &mut bytes);
            $tagged.push(($tag, bytes));
        }
    };

    (@decode $value:expr, $layout:ident, $input:ident) => {
        $value = $crate::records::schema::Field::decode($layout, $input)?
    };
    (@decode $value:expr, $layout:ident, $input:ident, $tag:literal) => {};
}

pub(crate) use schema;
