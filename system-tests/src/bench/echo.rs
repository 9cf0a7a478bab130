//! A server that answers and does nothing else: what a round trip takes on this machine is in every latency.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

use anyhow::Context as _;
use bytes::BytesMut;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::protocol::Encodable as _;

use super::raw::PRODUCE_VERSION;

/// Has `client` talk to a server that takes every request for a produce request and says that it was done.
pub(super) fn serve<T>(client: impl FnOnce(SocketAddr) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let answer = answer()?;
    std::thread::scope(|scope| {
        let server = scope.spawn(move || echo(listener.accept()?.0, &answer));
        let result = client(address);
        // The server waits for one connection: this is it where the client has made none.
        drop(TcpStream::connect(address));
        server.join().ok().context("the echo panicked")??;
        result
    })
}

/// Answers each frame until the client is gone.
fn echo(mut stream: TcpStream, answer: &[u8]) -> io::Result<()> {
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
        stream.write_all(answer)?;
    }
}

/// A response that acknowledges one batch.
pub(super) fn answer() -> anyhow::Result<Vec<u8>> {
    let topic =
        TopicProduceResponse::default().with_partition_responses(vec![PartitionProduceResponse::default()]);
    // A correlation id, which nobody looks at, and no tagged fields.
    let mut body = BytesMut::zeroed(5);
    ProduceResponse::default().with_responses(vec![topic]).encode(&mut body, PRODUCE_VERSION)?;
    let length = u32::try_from(body.len())?.to_be_bytes();
    Ok([&length[..], &body].concat())
}
