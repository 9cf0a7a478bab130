//! Requests to one broker, and their responses.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{
    Decodable, HeaderVersion, Request, StrBytes, encode_request_header_into_buffer,
};

/// The `client.id` of every request.
pub(crate) const CLIENT_ID: &str = "system-tests";
/// The maximum size of a response.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// A failure to get a valid response from a broker.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The connection failed or timed out. Retry later, or on another broker.
    #[error("{broker} does not respond")]
    Io {
        /// The broker that was asked.
        broker: SocketAddr,
        /// The socket error.
        source: io::Error,
    },
    /// The response cannot be decoded, which is a broker bug.
    #[error("{broker} gives a response that cannot be read: {reason}")]
    Malformed {
        /// The broker that was asked.
        broker: SocketAddr,
        /// The problem with the response.
        reason: String,
    },
}

impl CallError {
    /// Whether the broker may have executed the failed request. Only a refused connection rules that out.
    pub(super) fn may_have_taken_effect(&self) -> bool {
        !matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::ConnectionRefused)
    }
}

/// A request whose response can be decoded.
pub(crate) trait DecodableRequest: Request<Response: Decodable + HeaderVersion> {}

impl<R: Request<Response: Decodable + HeaderVersion>> DecodableRequest for R {}

/// Sends `request` to `broker` and reads its response.
///
/// # Errors
/// When the broker does not respond within `timeout`, or the response is malformed.
pub(super) fn call<R: DecodableRequest>(
    broker: SocketAddr,
    request: &R,
    version: i16,
    timeout: Duration,
) -> Result<R::Response, CallError> {
    let mut connection = Connection::open(broker, timeout)?;
    connection.send(request, version)?;
    connection.receive::<R>(version)
}

/// A connection that supports pipelined requests.
#[derive(Debug)]
pub(crate) struct Connection {
    broker: SocketAddr,
    stream: TcpStream,
}

impl Connection {
    /// Connects to a broker. `timeout` applies to connecting and to each read and write.
    pub(crate) fn open(broker: SocketAddr, timeout: Duration) -> Result<Self, CallError> {
        let open = || {
            let stream = TcpStream::connect_timeout(&broker, timeout)?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(timeout))?;
            stream.set_write_timeout(Some(timeout))?;
            Ok(Self { broker, stream })
        };
        open().map_err(|source| CallError::Io { broker, source })
    }

    /// Sends a request.
    pub(crate) fn send<R: DecodableRequest>(&mut self, request: &R, version: i16) -> Result<(), CallError> {
        let frame = encode(request, version).map_err(|error| self.malformed(error.to_string()))?;
        self.stream.write_all(&frame).map_err(|source| self.io(source))
    }

    /// Reads the response to the oldest outstanding request.
    pub(crate) fn receive<R: DecodableRequest>(&mut self, version: i16) -> Result<R::Response, CallError> {
        let mut payload = read_frame(&mut self.stream).map_err(|source| self.io(source))?;
        ResponseHeader::decode(&mut payload, R::Response::header_version(version))
            .map_err(|error| self.malformed(error.to_string()))?;
        let response =
            R::Response::decode(&mut payload, version).map_err(|error| self.malformed(error.to_string()))?;
        if payload.has_remaining() {
            return Err(self.malformed(format!("{} bytes are left over", payload.remaining())));
        }
        Ok(response)
    }

    fn io(&self, source: io::Error) -> CallError {
        CallError::Io { broker: self.broker, source }
    }

    fn malformed(&self, reason: String) -> CallError {
        CallError::Malformed { broker: self.broker, reason }
    }
}

/// Encodes a request with its header and length prefix.
pub(crate) fn encode<R: Request>(request: &R, version: i16) -> anyhow::Result<BytesMut> {
    let mut header = RequestHeader::default();
    header.request_api_key = R::KEY;
    header.request_api_version = version;
    header.client_id = Some(StrBytes::from_static_str(CLIENT_ID));
    let mut body = BytesMut::new();
    encode_request_header_into_buffer(&mut body, &header)?;
    request.encode(&mut body, version)?;
    let mut frame = BytesMut::with_capacity(body.len() + 4);
    frame.extend_from_slice(&u32::try_from(body.len())?.to_be_bytes());
    frame.extend_from_slice(&body);
    Ok(frame)
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > RESPONSE_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a response of {length} bytes")));
    }
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload)?;
    Ok(payload.into())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use kafka_protocol::messages::ApiVersionsRequest;

    use super::*;

    #[test]
    fn a_request_may_have_taken_effect_unless_the_connection_was_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let call_node =
            || call(address, &ApiVersionsRequest::default(), 0, Duration::from_secs(10)).unwrap_err();
        let silent = std::thread::spawn(move || drop(listener.accept()));
        assert!(call_node().may_have_taken_effect());
        // Once the thread has exited, its listener is closed, so the next connection is refused.
        silent.join().unwrap();
        assert!(!call_node().may_have_taken_effect());
    }
}
