//! Plimsoll's own messages, carried as opaque bytes in Kafka frames.

/// Implements the message traits for tuple structs around [`Bytes`](bytes::Bytes). Each name is followed by
/// its header version: 1 for a request, 0 for a response.
macro_rules! opaque_message {
    ($($name:ident: $header:literal),*) => {$(
        impl $crate::network::ErrorCodes for $name {}

        impl kafka_protocol::protocol::Message for $name {
            const VERSIONS: kafka_protocol::protocol::VersionRange =
                kafka_protocol::protocol::VersionRange { min: 0, max: 0 };
            const DEPRECATED_VERSIONS: Option<kafka_protocol::protocol::VersionRange> = None;
        }

        impl kafka_protocol::protocol::HeaderVersion for $name {
            fn header_version(_version: i16) -> i16 {
                $header
            }
        }

        impl kafka_protocol::protocol::Encodable for $name {
            fn encode<B: kafka_protocol::protocol::buf::ByteBufMut>(&self, buf: &mut B, _version: i16) -> anyhow::Result<()> {
                buf.put_slice(&self.0);
                Ok(())
            }

            fn compute_size(&self, _version: i16) -> anyhow::Result<usize> {
                Ok(self.0.len())
            }
        }

        impl kafka_protocol::protocol::Decodable for $name {
            fn decode<B: kafka_protocol::protocol::buf::ByteBuf>(buf: &mut B, _version: i16) -> anyhow::Result<Self> {
                Ok(Self(buf.get_bytes(buf.remaining())))
            }
        }
    )*};
}
pub(crate) use opaque_message;
