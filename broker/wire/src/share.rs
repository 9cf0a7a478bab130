//! Legacy ShareFetch and ShareAcknowledge types from Plimsoll's first release. Each wraps kafka-protocol's version
//! 1 message and adds the version 2 fields. They are encoded and decoded by conversion to the messages in
//! [`crate::messages`], which new code should use.

use anyhow::Result;
use bytes::BytesMut;
use kafka_protocol::messages;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};

use crate::guard::Metered;
use crate::messages as declared;
pub use crate::messages::ShareFetchResponse;

/// Converts between two Rust types for the same message by encoding and decoding it as version 1, which both types
/// support.
fn convert<T: Decodable>(message: &impl Encodable) -> Result<T> {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes, 1)?;
    T::decode(&mut Metered::new(bytes.freeze()), 1)
}

/// Implements the message traits for each legacy wrapper type. `a = b` maps the wrapper's version 2 field `a` to
/// field `b` of the corresponding type in `crate::messages`.
macro_rules! adapters {
    ($($name:ident { $($field:ident = $declared:ident),* })*) => {$(
        impl $name {
            fn declared(&self) -> Result<declared::$name> {
                Ok(declared::$name { $($declared: self.$field.into(),)* ..convert(&self.body)? })
            }
        }

        impl Message for $name {
            const VERSIONS: VersionRange = declared::$name::VERSIONS;
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }

        impl HeaderVersion for $name {
            fn header_version(version: i16) -> i16 {
                declared::$name::header_version(version)
            }
        }

        impl Decodable for $name {
            fn decode<B: ByteBuf>(buffer: &mut B, version: i16) -> Result<Self> {
                let message = declared::$name::decode(buffer, version)?;
                Ok(Self { body: convert(&message)?, $($field: FromField::from_field(message.$declared.into()),)* })
            }
        }

        impl Encodable for $name {
            fn encode<B: ByteBufMut>(&self, buffer: &mut B, version: i16) -> Result<()> {
                self.declared()?.encode(buffer, version)
            }

            fn compute_size(&self, version: i16) -> Result<usize> {
                self.declared()?.compute_size(version)
            }
        }
    )*};
}

adapters! {
    ShareFetchRequest { is_limit_strict = share_acquire_mode, renews = is_renew_ack }
    ShareAcknowledgeRequest { renews = is_renew_ack }
    ShareAcknowledgeResponse { acquisition_lock_timeout_ms = acquisition_lock_timeout_ms }
}

/// Converts an `i32` to the type of a field that was added in version 2.
trait FromField {
    fn from_field(value: i32) -> Self;
}

impl FromField for bool {
    fn from_field(value: i32) -> Self {
        value != 0
    }
}

impl FromField for i32 {
    fn from_field(value: i32) -> Self {
        value
    }
}

/// Acquires records for a share group member, and acknowledges records that the member acquired earlier.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareFetchRequest {
    /// The fields common to both versions.
    pub body: messages::ShareFetchRequest,
    /// Whether the record limit applies even in the middle of a batch (`share.acquire.mode`).
    pub is_limit_strict: bool,
    /// Whether the request renews acquisition locks.
    pub renews: bool,
}

/// Acknowledges records without acquiring more.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareAcknowledgeRequest {
    /// The fields common to both versions.
    pub body: messages::ShareAcknowledgeRequest,
    /// Whether the request renews acquisition locks.
    pub renews: bool,
}

/// The response to a [`ShareAcknowledgeRequest`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareAcknowledgeResponse {
    /// The fields common to both versions.
    pub body: messages::ShareAcknowledgeResponse,
    /// The duration of the acquisition lock.
    pub acquisition_lock_timeout_ms: i32,
}

impl Request for ShareFetchRequest {
    const KEY: i16 = messages::ShareFetchRequest::KEY;
    type Response = ShareFetchResponse;
}

impl Request for ShareAcknowledgeRequest {
    const KEY: i16 = messages::ShareAcknowledgeRequest::KEY;
    type Response = ShareAcknowledgeResponse;
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    fn is_read_back<T: Encodable + Decodable + PartialEq + std::fmt::Debug>(message: &T, version: i16) {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes, version).unwrap();
        assert_eq!(bytes.len(), message.compute_size(version).unwrap());
        assert_eq!(&T::decode(&mut bytes.freeze(), version).unwrap(), message);
    }

    #[test]
    fn messages_are_read_back_in_both_versions() {
        let text = |text: &'static str| Some(StrBytes::from_static_str(text));
        let fetch = messages::ShareFetchRequest::default()
            .with_group_id(text("group").map(Into::into))
            .with_member_id(text("member"))
            .with_batch_size(7)
            .with_topics(vec![Default::default()]);
        is_read_back(&ShareFetchRequest { body: fetch.clone(), ..Default::default() }, 1);
        is_read_back(&ShareFetchRequest { body: fetch, is_limit_strict: true, renews: true }, 2);
        let acknowledge = messages::ShareAcknowledgeRequest::default()
            .with_member_id(text("member"))
            .with_share_session_epoch(3)
            .with_topics(vec![Default::default()]);
        is_read_back(&ShareAcknowledgeRequest { body: acknowledge, renews: true }, 2);
        let response = messages::ShareAcknowledgeResponse::default()
            .with_error_message(text("why"))
            .with_responses(vec![Default::default()]);
        is_read_back(&ShareAcknowledgeResponse { body: response, acquisition_lock_timeout_ms: 9 }, 2);
    }

    #[test]
    fn version_2_has_its_fields_where_kafka_has_them() {
        let request = ShareAcknowledgeRequest {
            body: messages::ShareAcknowledgeRequest::default()
                .with_group_id(Some(StrBytes::from_static_str("g").into()))
                .with_member_id(Some(StrBytes::from_static_str("m")))
                .with_share_session_epoch(5),
            renews: true,
        };
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes, 2).unwrap();
        assert_eq!(bytes[..], [2, b'g', 2, b'm', 0, 0, 0, 5, 1, 1, 0]);
    }
}
