//! The framing of coordinator records. Each key is prefixed with the record type, and each value with its version.

use super::schema::{Layout, SchemaError, Versioned};

/// Encodes a value in the lowest version that can represent it, prefixed by that version.
pub(super) fn encode<T: Versioned>(value: &T) -> Vec<u8> {
    let version = value.lowest_version();
    let mut out = version.to_be_bytes().to_vec();
    value.encode(T::layout(version), &mut out);
    out
}

/// Decodes the output of [`encode`].
pub(super) fn decode<T: Versioned>(api_key: i16, mut input: &[u8]) -> Result<T, SchemaError> {
    let version = split_number(&mut input)?;
    if !T::VERSIONS.contains(&version) {
        return Err(SchemaError::Unknown { api_key: api_key.unsigned_abs().into(), version });
    }
    T::decode(T::layout(version), &mut input)
}

/// Consumes a key's type or a value's version.
pub(super) fn split_number(input: &mut &[u8]) -> Result<i16, SchemaError> {
    let (number, rest) = input.split_first_chunk().ok_or(SchemaError::Truncated)?;
    *input = rest;
    Ok(i16::from_be_bytes(*number))
}

/// The encoding of every record key. Keys are unversioned: their `i16` prefix is the record type.
pub(super) const KEY: Layout = Layout { version: 0, flexible: false };

/// Declares the enum of a coordinator's records, mapping each numeric record type to its key and value structs. In
/// `1 or 0 => ...`, both record types are decoded, but only the first is ever written.
macro_rules! coordinator_records {
    (
        $(#[$doc:meta])*
        pub enum $record:ident {
            $($(#[$variant_doc:meta])* $api_key:literal $(or $other:literal)? => $name:ident($key:ident, $value:ident),)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub enum $record {
            $(
                #[doc = concat!("[`", stringify!($key), "`] and [`", stringify!($value), "`].")]
                $name($key, Option<$value>),
            )*
        }

        impl $record {
            /// Encodes the record's key and value. The value is `None` for a tombstone.
            #[must_use]
            pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
                use $crate::records::{coordinator, schema::Field as _};
                match self {
                    $(Self::$name(key, value) => {
                        let mut out = i16::to_be_bytes($api_key).to_vec();
                        key.encode(coordinator::KEY, &mut out);
                        (out, value.as_ref().map(coordinator::encode))
                    })*
                }
            }

            /// Decodes a key and value written by [`Self::encode`]. Returns `None` for an unknown record type, which
            /// the caller can skip.
            ///
            /// # Errors
            /// When the record is damaged, or written by a newer Kafka.
            pub fn decode(
                mut key: &[u8],
                value: Option<&[u8]>,
            ) -> Result<Option<Self>, $crate::records::schema::SchemaError> {
                use $crate::records::{coordinator, schema::Field as _};
                Ok(match coordinator::split_number(&mut key)? {
                    $(api_key if matches!(api_key, $api_key $(| $other)?) => {
                        let value = value.map(|value| coordinator::decode(api_key, value)).transpose()?;
                        Some(Self::$name($key::decode(coordinator::KEY, &mut key)?, value))
                    })*
                    _ => None,
                })
            }

            /// Whether the record has no value.
            #[must_use]
            pub fn is_tombstone(&self) -> bool {
                match self {
                    $(Self::$name(_, value) => value.is_none(),)*
                }
            }
        }
    };
}

pub(super) use coordinator_records;
