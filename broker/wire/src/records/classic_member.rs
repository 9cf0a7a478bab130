//! The metadata of a consumer group member that uses the classic protocol.
//!
//! `ClassicMemberMetadata` is encoded by hand instead of with `schema!`, because it is Kafka's only nullable struct
//! in a tagged field. A null struct is encoded as the varint 0 in a tagged field, but as the byte -1 everywhere else.

use super::group::ClassicProtocol;
use super::schema::{Field, Layout, Nullable, SchemaError, get_tagged, get_uvarint, put_uvarint};

/// The additional metadata of a classic-protocol member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClassicMemberMetadata {
    /// The session timeout.
    pub session_timeout_ms: i32,
    /// The member's supported assignors, in order of preference.
    pub supported_protocols: Vec<ClassicProtocol>,
}

impl Field for ClassicMemberMetadata {
    fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
        self.session_timeout_ms.encode(layout, out);
        self.supported_protocols.encode(layout, out);
        // The number of tagged fields.
        put_uvarint(0, out);
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        let session_timeout_ms = Field::decode(layout, input)?;
        let supported_protocols = Field::decode(layout, input)?;
        for _ in 0..get_uvarint(input)? {
            get_tagged(input)?;
        }
        Ok(Self { session_timeout_ms, supported_protocols })
    }
}

impl Nullable for ClassicMemberMetadata {
    fn encode_nullable(value: Option<&Self>, layout: Layout, out: &mut Vec<u8>) {
        put_uvarint(value.is_some().into(), out);
        if let Some(value) = value {
            value.encode(layout, out);
        }
    }

    fn decode_nullable(layout: Layout, input: &mut &[u8]) -> Result<Option<Self>, SchemaError> {
        if get_uvarint(input)? == 0 { Ok(None) } else { Self::decode(layout, input).map(Some) }
    }
}
