use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use super::Proxy;
use super::delay::Delay;

/// Connects through a new proxy with this round trip. Returns the proxy, the client's socket and the node's.
fn connect(round_trip: Duration) -> (Proxy, TcpStream, TcpStream) {
    let back = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = Proxy::new().unwrap();
    let front =
        proxy.listen("127.0.0.1:0".parse().unwrap(), back.local_addr().unwrap(), Delay { round_trip });
    (proxy, TcpStream::connect(front.unwrap()).unwrap(), back.accept().unwrap().0)
}

fn read_to_end(stream: &mut TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    stream.set_read_timeout(Some(crate::wait::TIMEOUT)).unwrap();
    stream.read_to_end(&mut bytes).unwrap();
    bytes
}

#[test]
fn each_direction_is_delayed_and_ends_separately() {
    let round_trip = Duration::from_millis(200);
    let (_proxy, mut client, mut node) = connect(round_trip);
    let started = Instant::now();

    client.write_all(b"request").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_to_end(&mut node), b"request");
    assert!(started.elapsed() >= round_trip / 2);

    node.write_all(b"response").unwrap();
    drop(node);
    assert_eq!(read_to_end(&mut client), b"response");
    assert!(started.elapsed() >= round_trip);
}

#[test]
fn dropping_the_proxy_closes_its_connections() {
    let (proxy, mut client, mut node) = connect(Duration::ZERO);

    drop(proxy);

    assert_eq!(read_to_end(&mut client), b"");
    assert_eq!(read_to_end(&mut node), b"");
}
