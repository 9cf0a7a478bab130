//! Requests to one broker, and their responses.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use kafka_protocol::protocol::Request;
use rustls::ClientConnection;
use serde_json::Value;

use super::socket::{Endpoint, Socket};
use super::{api, decode_response, encode_request, typed};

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
    pub(crate) fn may_have_taken_effect(&self) -> bool {
        !matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::ConnectionRefused)
    }
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// A connection in plaintext or with TLS. Requests may be pipelined: responses come in the order of their requests.
#[derive(Debug)]
pub(crate) struct Connection {
    broker: SocketAddr,
    socket: Socket,
    tls: Option<Box<ClientConnection>>,
    /// Holds the latest response. It is reused, to avoid allocating and zeroing a buffer for each response.
    buffer: Bytes,
}

impl Connection {
    /// Connects to a broker. `timeout` applies to connecting and to each read and write.
    pub(crate) fn open(endpoint: impl Into<Endpoint>, timeout: Duration) -> Result<Self, CallError> {
        let endpoint = endpoint.into();
        let broker = endpoint.address;
        let open = || {
            let socket = Socket::connect(&endpoint, timeout)?;
            let tls = endpoint.tls.map(|config| ClientConnection::new(config, broker.ip().into()));
            let tls = tls.transpose().map_err(io::Error::other)?.map(Box::new);
            Ok(Self { broker, socket, tls, buffer: Bytes::new() })
        };
        open().map_err(|source| CallError::Io { broker, source })
    }

    /// Sends a request and reads its response.
    pub(crate) fn call<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, CallError> {
        self.send(request, version)?;
        self.receive::<R>(version)
    }

    /// Like [`Self::call`], for any version of the API `name`, with the fields as JSON.
    pub(crate) fn call_json(&mut self, name: &str, version: i16, fields: &Value) -> anyhow::Result<Value> {
        let api = api(name).with_context(|| format!("there is no API {name}"))?;
        self.send_frame(&encode_request(api, version, fields)?)?;
        decode_response(api, version, &self.receive_frame()?)
    }

    pub(crate) fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<(), CallError> {
        self.send_encoded(&typed::encode(request, version).map_err(|error| self.malformed(&error))?)
    }

    /// Sends a request that lacks its length prefix.
    pub(crate) fn send_frame(&mut self, frame: &[u8]) -> Result<(), CallError> {
        self.send_encoded(&[&(frame.len() as u32).to_be_bytes(), frame].concat())
    }

    /// Sends a request that has its length prefix, without copying it.
    pub(crate) fn send_encoded(&mut self, bytes: &[u8]) -> Result<(), CallError> {
        self.with_stream(|stream| {
            stream.write_all(bytes)?;
            stream.flush()
        })
    }

    /// Reads the response to the oldest outstanding request.
    pub(crate) fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response, CallError> {
        let decoded = typed::decode_response(self.receive_frame()?, version);
        decoded.map(|(_, response)| response).map_err(|error| self.malformed(&error))
    }

    /// Like [`Self::receive`], without decoding the response.
    pub(crate) fn receive_frame(&mut self) -> Result<Bytes, CallError> {
        let mut buffer = std::mem::take(&mut self.buffer).try_into_mut().unwrap_or_default();
        let length = self.with_stream(|stream| {
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let length = u32::from_be_bytes(length) as usize;
            if length > RESPONSE_BYTES_MAX {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("a response of {length} bytes"),
                ));
            }
            buffer.resize(length.max(buffer.len()), 0);
            stream.read_exact(buffer.get_mut(..length).unwrap_or_default())?;
            Ok(length)
        })?;
        self.buffer = buffer.freeze();
        Ok(self.buffer.slice(..length))
    }

    /// Waits up to `timeout` for a response to begin or for the broker to close the connection, and returns whether
    /// neither happened. Only for plaintext.
    pub(crate) fn is_silent_for(&mut self, timeout: Duration) -> bool {
        self.socket.is_silent_for(timeout).is_ok_and(|is_silent| is_silent)
    }

    /// A second handle on the socket, on which another thread can send encoded requests. Only for plaintext.
    pub(crate) fn writer(&self) -> io::Result<TcpStream> {
        self.socket.0.get_ref().try_clone()
    }

    fn with_stream<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Stream) -> io::Result<T>,
    ) -> Result<T, CallError> {
        let result = match self.tls.as_deref_mut() {
            Some(tls) => work(&mut rustls::Stream::new(tls, &mut self.socket)),
            None => work(&mut self.socket),
        };
        result.map_err(|source| CallError::Io { broker: self.broker, source })
    }

    fn malformed(&self, error: &anyhow::Error) -> CallError {
        CallError::Malformed { broker: self.broker, reason: error.to_string() }
    }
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
        let call_node = || {
            let connection = Connection::open(address, Duration::from_secs(10));
            connection
                .and_then(|mut connection| connection.call(&ApiVersionsRequest::default(), 0))
                .unwrap_err()
        };
        let silent = std::thread::spawn(move || drop(listener.accept()));
        assert!(call_node().may_have_taken_effect());
        // Once the thread has exited, its listener is closed, so the next connection is refused.
        silent.join().unwrap();
        assert!(!call_node().may_have_taken_effect());
    }
}
