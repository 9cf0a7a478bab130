//! Encodes and decodes requests and responses with their headers.

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader as KafkaRequestHeader, ResponseHeader};
use kafka_protocol::protocol::buf::ByteBufMut;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

use crate::shape;
use crate::splice::Spliced;

/// An error from decoding or encoding a message. A server responds to it by closing the connection.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The bytes are not a valid message of this type and version.
    #[error("malformed {message} version {version}: {reason}")]
    Malformed {
        /// The message's type.
        message: &'static str,
        /// The version it was read as.
        version: i16,
        /// A description of what is malformed.
        reason: String,
    },
    /// An API, or a version of it, that this node does not serve.
    #[error("API {api_key} version {version} is not served here")]
    Unserved {
        /// The API.
        api_key: i16,
        /// The version asked for.
        version: i16,
    },
    /// The message cannot be represented in this version, which is a bug in the caller.
    #[error("{message} cannot be written as version {version}: {reason}")]
    Unwritable {
        /// The message's type.
        message: &'static str,
        /// The version it was to be written as.
        version: i16,
        /// A description of why encoding failed.
        reason: String,
    },
}

/// The header of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The API key, which equals `R::KEY` for the request type `R`.
    pub api_key: i16,
    /// The version of the request's body, and of the response.
    pub api_version: i16,
    /// The id that the server echoes in its response.
    pub correlation_id: i32,
    /// `client.id`
    pub client_id: Option<StrBytes>,
}

impl RequestHeader {
    /// Consumes the header at the start of a frame. Its tagged fields are left for [`decode`] to skip,
    /// because their presence depends on the API.
    ///
    /// # Errors
    /// When the frame is too short, or the client id is not UTF-8.
    pub fn take(frame: &mut Bytes) -> Result<Self, CodecError> {
        let malformed = |reason: &str| CodecError::Malformed {
            message: "request header",
            version: 1,
            reason: reason.to_owned(),
        };
        if frame.remaining() < 10 {
            return Err(malformed("shorter than 10 bytes"));
        }
        let api_key = frame.get_i16();
        let api_version = frame.get_i16();
        let correlation_id = frame.get_i32();
        let client_id = match usize::try_from(frame.get_i16()) {
            Err(_) => None,
            Ok(length) if length <= frame.remaining() => Some(
                StrBytes::from_utf8(frame.split_to(length))
                    .map_err(|_| malformed("the client id is not UTF-8"))?,
            ),
            Ok(_) => return Err(malformed("the client id ends outside the frame")),
        };
        Ok(Self { api_key, api_version, correlation_id, client_id })
    }
}

/// Decodes the body of a request. `rest` is the remainder of the frame after [`RequestHeader::take`].
///
/// # Errors
/// When the body is not a valid `R` of this version, or exceeds the limits of [`shape`].
pub fn decode<R: Request>(mut rest: Bytes, version: i16) -> Result<R, CodecError> {
    if R::header_version(version) >= 2 {
        skip_tagged_fields(&mut rest)
            .ok_or_else(|| malformed::<R>(version, "tagged fields of the header"))?;
    }
    shape::check(R::KEY, true, version, &rest).map_err(|error| malformed::<R>(version, error))?;
    R::decode(&mut rest, version).map_err(|error| malformed::<R>(version, error))
}

/// The number of array elements that [`decode`] will allocate for `rest`; 0 if the request is malformed.
#[must_use]
pub fn count_elements(header: &RequestHeader, rest: &Bytes) -> usize {
    let mut body = rest.clone();
    let version = header.api_version;
    if shape::is_flexible_request(header.api_key, version) && skip_tagged_fields(&mut body).is_none() {
        return 0;
    }
    shape::check(header.api_key, true, version, &body).unwrap_or_default()
}

/// Encodes a request as a length-prefixed frame.
///
/// # Errors
/// When the message cannot be represented in the requested version.
pub fn encode<R: Request>(header: &RequestHeader, request: &R) -> Result<Bytes, CodecError> {
    let version = header.api_version;
    let kafka_header = KafkaRequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(header.correlation_id)
        .with_client_id(header.client_id.clone());
    frame::<_, R>(&kafka_header, R::header_version(version), request, version)
}

/// Encodes the response to a request of type `R` as a length-prefixed frame, in the given `version`.
///
/// # Errors
/// When the message cannot be represented in the requested version.
pub fn encode_response<R: Request>(
    correlation_id: i32,
    version: i16,
    response: &R::Response,
) -> Result<Bytes, CodecError> {
    let header = ResponseHeader::default().with_correlation_id(correlation_id);
    frame::<_, R::Response>(&header, R::Response::header_version(version), response, version)
}

/// Reads the response to a request `R` of `version` from a frame.
///
/// # Errors
/// When the response is malformed.
pub fn decode_response<R: Request>(mut frame: Bytes, version: i16) -> Result<R::Response, CodecError> {
    let has_tags = R::Response::header_version(version) >= 1;
    if frame.try_get_i32().is_err() || (has_tags && skip_tagged_fields(&mut frame).is_none()) {
        return Err(malformed::<R::Response>(version, "the header is incomplete"));
    }
    shape::check(R::KEY, false, version, &frame).map_err(|error| malformed::<R::Response>(version, error))?;
    R::Response::decode(&mut frame, version).map_err(|error| malformed::<R::Response>(version, error))
}

/// Like [`encode_response`], for a response in which [`placeholder`](crate::splice::placeholder)s stand in for record
/// batches that are sent separately. Returns the frame split at the placeholders: a list of (preceding bytes,
/// placeholder length) pairs, and the bytes after the last placeholder.
///
/// # Errors
/// When the message cannot be represented in the requested version.
pub fn encode_spliced<R: Request>(
    correlation_id: i32,
    version: i16,
    response: &R::Response,
) -> Result<(Vec<(Bytes, usize)>, Bytes), CodecError> {
    let header = ResponseHeader::default().with_correlation_id(correlation_id);
    let mut frame = Spliced::default();
    put(&mut frame, &header, R::Response::header_version(version), response, version)?;
    Ok(frame.into_parts())
}

fn frame<H: Encodable, M: Encodable>(
    header: &H,
    header_version: i16,
    message: &M,
    version: i16,
) -> Result<Bytes, CodecError> {
    let mut frame = BytesMut::new();
    put(&mut frame, header, header_version, message, version)?;
    Ok(frame.freeze())
}

fn put<H: Encodable, M: Encodable>(
    frame: &mut impl Frame,
    header: &H,
    header_version: i16,
    message: &M,
    version: i16,
) -> Result<(), CodecError> {
    let unwritable = |reason: String| CodecError::Unwritable { message: name::<M>(), version, reason };
    let length = header
        .compute_size(header_version)
        .and_then(|length| Ok(length + message.compute_size(version)?))
        .map_err(|error| unwritable(error.to_string()))?;
    let announced = i32::try_from(length).map_err(|_| unwritable("longer than 2 GiB".to_owned()))?;
    frame.reserve(4 + length);
    frame.put_i32(announced);
    header
        .encode(frame, header_version)
        .and_then(|()| message.encode(frame, version))
        .map_err(|error| unwritable(error.to_string()))
}

/// A buffer that a message is encoded into.
trait Frame: ByteBufMut {
    fn reserve(&mut self, length: usize);
}

impl Frame for BytesMut {
    fn reserve(&mut self, length: usize) {
        Self::reserve(self, length);
    }
}

impl Frame for Spliced {
    /// Reserves nothing, because placeholders make up most of the length.
    fn reserve(&mut self, _length: usize) {}
}

fn skip_tagged_fields(rest: &mut Bytes) -> Option<()> {
    for _ in 0..take_varint(rest)? {
        let _tag = take_varint(rest)?;
        let length = take_varint(rest)? as usize;
        if length > rest.remaining() {
            return None;
        }
        rest.advance(length);
    }
    Some(())
}

fn take_varint(rest: &mut Bytes) -> Option<u32> {
    let mut value = 0;
    for shift in (0..35).step_by(7) {
        let byte = rest.has_remaining().then(|| rest.get_u8())?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

fn malformed<M>(version: i16, reason: impl ToString) -> CodecError {
    CodecError::Malformed { message: name::<M>(), version, reason: reason.to_string() }
}

/// The type's name without its module path.
fn name<M>() -> &'static str {
    let path = std::any::type_name::<M>();
    path.rsplit("::").next().unwrap_or(path)
}
