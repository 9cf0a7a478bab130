//! ShareFetch and ShareAcknowledge in version 2 as well, which kafka-protocol does not know yet: version 1
//! with a few bytes more in its middle.

use anyhow::{Context as _, Result};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};

use crate::guard::Metered;
use crate::records::schema::get_uvarint;

const VERSIONS: VersionRange = VersionRange { min: 1, max: 2 };

/// The version that kafka-protocol knows.
const KNOWN: i16 = 1;

/// A message that has something more in version 2.
trait Extended: Sized {
    /// The same message in version 1.
    type Body: Encodable + Decodable;

    fn new(body: Self::Body, more: &[u8]) -> Self;
    fn body(&self) -> &Self::Body;
    /// The fields that version 2 adds.
    fn more(&self) -> Vec<u8>;
    /// Where it stands in a message: after numbers of so many bytes, strings, and numbers again.
    const PLACE: (usize, usize, usize);
    /// The size of the added fields.
    const MORE_BYTES: usize;
}

fn place<T: Extended>(message: &[u8]) -> Result<usize> {
    let (before, strings, after) = T::PLACE;
    let mut rest = message.get(before..).context("it ends too early")?;
    for _ in 0..strings {
        let length = get_uvarint(&mut rest)?.saturating_sub(1) as usize;
        rest = rest.get(length..).context("it ends within a string")?;
    }
    rest = rest.get(after..).context("it ends too early")?;
    Ok(message.len() - rest.len())
}

fn decode<T: Extended, B: ByteBuf>(buffer: &mut B, version: i16) -> Result<T> {
    if version <= KNOWN || T::MORE_BYTES == 0 {
        return Ok(T::new(T::Body::decode(buffer, version.min(KNOWN))?, &vec![0; T::MORE_BYTES]));
    }
    let message = buffer.get_bytes(buffer.remaining());
    let (before, rest) = message.split_at(place::<T>(&message)?);
    let (more, after) = rest.split_at_checked(T::MORE_BYTES).context("it ends too early")?;
    let body = T::Body::decode(&mut Metered::new(Bytes::from([before, after].concat())), KNOWN)?;
    Ok(T::new(body, more))
}

fn encode<T: Extended, B: ByteBufMut>(message: &T, buffer: &mut B, version: i16) -> Result<()> {
    if version <= KNOWN || T::MORE_BYTES == 0 {
        return message.body().encode(buffer, version.min(KNOWN));
    }
    let mut body = BytesMut::new();
    message.body().encode(&mut body, KNOWN)?;
    let after = body.split_off(place::<T>(&body)?);
    buffer.put_slice(&body);
    buffer.put_slice(&message.more());
    buffer.put_slice(&after);
    Ok(())
}

macro_rules! messages {
    ($($name:ident)*) => {$(
        impl Message for $name {
            const VERSIONS: VersionRange = VERSIONS;
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }

        impl HeaderVersion for $name {
            fn header_version(_version: i16) -> i16 {
                messages::$name::header_version(KNOWN)
            }
        }

        impl Decodable for $name {
            fn decode<B: ByteBuf>(buffer: &mut B, version: i16) -> Result<Self> {
                decode(buffer, version)
            }
        }

        impl Encodable for $name {
            fn encode<B: ByteBufMut>(&self, buffer: &mut B, version: i16) -> Result<()> {
                encode(self, buffer, version)
            }

            fn compute_size(&self, version: i16) -> Result<usize> {
                let more = if version > KNOWN { <Self as Extended>::MORE_BYTES } else { 0 };
                Ok(self.body().compute_size(KNOWN)? + more)
            }
        }
    )*};
}

messages! { ShareFetchRequest ShareFetchResponse ShareAcknowledgeRequest ShareAcknowledgeResponse }

/// Asks for records of a share group, and says what became of others.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareFetchRequest {
    /// The fields common to both versions.
    pub body: messages::ShareFetchRequest,
    /// The limit of records is not to be passed for the sake of whole batches (`share.acquire.mode`).
    pub is_limit_strict: bool,
    /// Some records are only to be held for longer.
    pub renews: bool,
}

/// The response to a [`ShareFetchRequest`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareFetchResponse(pub messages::ShareFetchResponse);

/// Says what became of records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareAcknowledgeRequest {
    /// The fields common to both versions.
    pub body: messages::ShareAcknowledgeRequest,
    /// Some records are only to be held for longer.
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

impl Extended for ShareFetchRequest {
    type Body = messages::ShareFetchRequest;
    // Group and member; epoch, wait, bytes, records and batch size.
    const PLACE: (usize, usize, usize) = (0, 2, 6 * 4);
    const MORE_BYTES: usize = 2;

    fn new(body: Self::Body, more: &[u8]) -> Self {
        let is_set = |at: usize| more.get(at).is_some_and(|byte| *byte != 0);
        Self { body, is_limit_strict: is_set(0), renews: is_set(1) }
    }

    fn body(&self) -> &Self::Body {
        &self.body
    }

    fn more(&self) -> Vec<u8> {
        vec![self.is_limit_strict.into(), self.renews.into()]
    }
}

impl Extended for ShareFetchResponse {
    type Body = messages::ShareFetchResponse;
    const PLACE: (usize, usize, usize) = (0, 0, 0);
    const MORE_BYTES: usize = 0;

    fn new(body: Self::Body, _more: &[u8]) -> Self {
        Self(body)
    }

    fn body(&self) -> &Self::Body {
        &self.0
    }

    fn more(&self) -> Vec<u8> {
        Vec::new()
    }
}

impl Extended for ShareAcknowledgeRequest {
    type Body = messages::ShareAcknowledgeRequest;
    // Group and member; epoch.
    const PLACE: (usize, usize, usize) = (0, 2, 4);
    const MORE_BYTES: usize = 1;

    fn new(body: Self::Body, more: &[u8]) -> Self {
        Self { body, renews: more.first().is_some_and(|byte| *byte != 0) }
    }

    fn body(&self) -> &Self::Body {
        &self.body
    }

    fn more(&self) -> Vec<u8> {
        vec![self.renews.into()]
    }
}

impl Extended for ShareAcknowledgeResponse {
    type Body = messages::ShareAcknowledgeResponse;
    // Throttle time and error; the error's message.
    const PLACE: (usize, usize, usize) = (4 + 2, 1, 0);
    const MORE_BYTES: usize = 4;

    fn new(body: Self::Body, more: &[u8]) -> Self {
        let acquisition_lock_timeout_ms = more.try_into().map_or(0, i32::from_be_bytes);
        Self { body, acquisition_lock_timeout_ms }
    }

    fn body(&self) -> &Self::Body {
        &self.body
    }

    fn more(&self) -> Vec<u8> {
        self.acquisition_lock_timeout_ms.to_be_bytes().to_vec()
    }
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
