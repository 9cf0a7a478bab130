//! The time limit on a connection's first authentication.

use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::server::Server;

#[tokio::test(flavor = "multi_thread")]
async fn a_client_cannot_postpone_the_deadline_by_sending_steadily() {
    const CHUNK: &[u8] = &[0; 16 << 10];
    const CHUNKS: usize = 2000;
    let directory = tempfile::tempdir().unwrap();
    let settings = "connections.max.idle.ms=3000\nsasl.server.max.receive.size=50000000";
    let server = Server::start(directory.path(), settings).await;

    let mut stream = TcpStream::connect(server.address("SASL_PLAINTEXT")).await.unwrap();
    stream.write_u32((CHUNKS * CHUNK.len()).try_into().unwrap()).await.unwrap();
    let mut sent = 0;
    while sent < CHUNKS && stream.write_all(CHUNK).await.is_ok() {
        sent += 1;
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    assert!(sent < CHUNKS, "the whole request was read");
    server.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_cannot_postpone_the_deadline_by_not_reading() {
    const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(directory.path(), "socket.send.buffer.bytes=4096").await;
    let logged_in = server.user("alice").await;

    let mut stream = TcpStream::connect(server.address("SASL_PLAINTEXT")).await.unwrap();
    let requests = API_VERSIONS.repeat(1000);
    let closed = async { while stream.write_all(&requests).await.is_ok() {} };
    tokio::time::timeout(Duration::from_secs(120), closed).await.unwrap();

    logged_in.call(MetadataRequest::default()).await.unwrap();
    server.0.stop().await;
}
