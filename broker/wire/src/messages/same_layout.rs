//! A macro for new message versions whose wire format is the same as a version that `kafka-protocol` supports.

/// Declares a wrapper around kafka-protocol's message of the same name. The wrapper encodes and decodes all of its
/// versions in the format of the version given after `as version`.
macro_rules! same_layout {
    ($($(#[$doc:meta])* pub struct $name:ident(versions $min:literal..=$max:literal, as version $known:literal);)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct $name(pub kafka_protocol::messages::$name);

        const _: () = {
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, VersionRange};

            impl Message for $name {
                const VERSIONS: VersionRange = VersionRange { min: $min, max: $max };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $name {
                fn header_version(_version: i16) -> i16 {
                    kafka_protocol::messages::$name::header_version($known)
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(buffer: &mut B, _version: i16) -> anyhow::Result<Self> {
                    Decodable::decode(buffer, $known).map(Self)
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, buffer: &mut B, _version: i16) -> anyhow::Result<()> {
                    self.0.encode(buffer, $known)
                }

                fn compute_size(&self, _version: i16) -> anyhow::Result<usize> {
                    self.0.compute_size($known)
                }
            }
        };
    )*};
}

pub(super) use same_layout;
