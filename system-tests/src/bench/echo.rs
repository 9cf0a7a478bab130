//! A stub server that only acknowledges requests. It measures the client and network round-trip time, as a baseline
//! for the brokers' latencies.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

use anyhow::Context as _;
use bytes::BytesMut;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::protocol::Encodable as _;

use super::raw::PRODUCE_VERSION;

/// Runs `client` against a server that replies to every request with a successful Produce response.
pub(super) fn serve<T>(client: impl FnOnce(SocketAddr) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let response = response()?;
    std::thread::scope(|scope| {
        let server = scope.spawn(move || echo(listener.accept()?.0, &response));
        let result = client(address);
        // Unblock the server's `accept` in case the client never connected.
        drop(TcpStream::connect(address));
        server.join().ok().context("the echo panicked")??;
        result
    })
}

/// Responds to each request until the client disconnects.
fn echo(mut stream: TcpStream, response: &[u8]) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut request = Vec::new();
    loop {
        let mut length = [0; 4];
        match stream.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            read => read?,
        }
        request.resize(u32::from_be_bytes(length) as usize, 0);
        stream.read_exact(&mut request)?;
        stream.write_all(response)?;
    }
}

/// A response that acknowledges one batch.
pub(super) fn response() -> anyhow::Result<Vec<u8>> {
    let topic =
        TopicProduceResponse::default().with_partition_responses(vec![PartitionProduceResponse::default()]);
    // Start with the response header, which is five zero bytes: a correlation ID that the client ignores, and an
    // empty list of tagged fields.
    let mut body = BytesMut::zeroed(5);
    ProduceResponse::default().with_responses(vec![topic]).encode(&mut body, PRODUCE_VERSION)?;
    let length = u32::try_from(body.len())?.to_be_bytes();
    Ok([&length[..], &body].concat())
}
