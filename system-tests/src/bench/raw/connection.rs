//! The raw client's connection, in plaintext or with TLS.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ProduceRequest, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{
    Decodable, HeaderVersion, Request, StrBytes, encode_request_header_into_buffer,
};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::PRODUCE_VERSION;

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The read buffer size for TLS. Unbuffered, rustls reads 4 KiB at a time, which makes the client the bottleneck.
const TLS_READ_BYTES: usize = 128 << 10;

/// A broker's listener.
#[derive(Clone, Debug)]
pub(in crate::bench) struct Endpoint {
    pub(in crate::bench) address: SocketAddr,
    pub(in crate::bench) tls: Option<Arc<ClientConfig>>,
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self { address, tls: None }
    }
}

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// A socket whose reads are buffered, so that a small response takes one system call.
struct Buffered(BufReader<TcpStream>);

impl Read for Buffered {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Buffered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A connection whose responses come in the order of its requests.
pub(super) struct Connection {
    stream: Box<dyn Stream>,
    pub(super) socket: TcpStream,
    /// The buffer that holds the latest response. It is reused to avoid allocating and zeroing a new one for each
    /// response.
    buffer: Bytes,
}

impl Connection {
    pub(super) fn open(broker: &Endpoint) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(broker.address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let stream: Box<dyn Stream> = match &broker.tls {
            None => Box::new(Buffered(BufReader::new(socket.try_clone()?))),
            Some(config) => Box::new(StreamOwned::new(
                ClientConnection::new(Arc::clone(config), broker.address.ip().into())?,
                Buffered(BufReader::with_capacity(TLS_READ_BYTES, socket.try_clone()?)),
            )),
        };
        Ok(Self { stream, socket, buffer: Bytes::new() })
    }

    pub(super) fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.stream.write_all(frame)?;
        self.stream.flush()
    }

    pub(super) fn receive<R: Request<Response: Decodable + HeaderVersion>>(
        &mut self,
        version: i16,
    ) -> anyhow::Result<R::Response> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        let mut buffer = std::mem::take(&mut self.buffer).try_into_mut().unwrap_or_default();
        buffer.resize(length.max(buffer.len()), 0);
        self.stream.read_exact(buffer.get_mut(..length).unwrap_or_default())?;
        self.buffer = buffer.freeze();
        let mut response = self.buffer.slice(..length);
        ResponseHeader::decode(&mut response, R::Response::header_version(version))?;
        R::Response::decode(&mut response, version)
    }

    pub(super) fn call<R: Request<Response: Decodable + HeaderVersion>>(
        &mut self,
        request: &R,
        version: i16,
    ) -> anyhow::Result<R::Response> {
        self.send(&frame(request, version)?)?;
        self.receive::<R>(version)
    }

    pub(super) fn acknowledged(&mut self) -> anyhow::Result<()> {
        let response = self.receive::<ProduceRequest>(PRODUCE_VERSION)?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let code = partitions.next().context("a response without a partition")?.error_code;
        ensure!(code == 0, "a batch was refused with code {code}");
        Ok(())
    }
}

pub(super) fn frame<R: Request>(request: &R, version: i16) -> anyhow::Result<BytesMut> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str("bench")));
    let mut frame = BytesMut::zeroed(4);
    encode_request_header_into_buffer(&mut frame, &header)?;
    request.encode(&mut frame, version)?;
    let length = u32::try_from(frame.len() - 4)?;
    frame.iter_mut().zip(length.to_be_bytes()).for_each(|(byte, of_length)| *byte = of_length);
    Ok(frame)
}
