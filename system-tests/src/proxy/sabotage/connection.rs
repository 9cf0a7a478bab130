//! Proxies a client's connection to the real broker frame by frame, altering frames to simulate a bug.

use std::collections::{HashSet, VecDeque};
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;

use super::produce::{ProduceFilter, metadata, produced};
use super::{Bug, fetch, state};

/// Tells the proxy what to do with the broker's response to a forwarded request.
pub(super) enum Expected {
    /// Forward the response unchanged.
    Unchanged,
    /// Treat the response as a Produce response of this version.
    Produced(i16),
    /// Treat the response as a Metadata response of this version.
    Metadata(i16),
    /// Replace the response with this frame.
    Replaced(Vec<u8>),
    /// Rewrite the response with this function, or forward it unchanged if the function returns `None`.
    Altered(Alteration),
    /// Drop the response, because the request came from the proxy and not the client.
    Dropped,
}

type Alteration = Box<dyn FnOnce(&[u8]) -> Option<Vec<u8>> + Send>;

/// The partitions whose log directory has been full at some point, as `(topic, partition index)` pairs.
pub(super) type FullPartitions = Arc<Mutex<HashSet<(String, i32)>>>;

/// Proxies connections to `broker` until the process exits.
pub(super) fn serve(listener: &TcpListener, broker: SocketAddr, bug: Bug) {
    let lost = FullPartitions::default();
    for client in listener.incoming().flatten() {
        let lost = Arc::clone(&lost);
        std::thread::spawn(move || {
            // If the broker is not accepting connections yet, just close the client's connection.
            if let Ok(broker) = TcpStream::connect(broker) {
                let _ = forward_requests(&client, &broker, bug, &lost);
            }
            let _ = client.shutdown(Shutdown::Both);
        });
    }
}

fn forward_requests(
    client: &TcpStream,
    broker: &TcpStream,
    bug: Bug,
    lost: &FullPartitions,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let expected = Arc::new(Mutex::new(VecDeque::new()));
    let from_broker = broker.try_clone()?;
    let to_client = client.try_clone()?;
    let pending = Arc::clone(&expected);
    let lost = Arc::clone(lost);
    std::thread::spawn(move || {
        let _ = forward_responses(&from_broker, &to_client, &pending, bug, &lost);
        let _ = to_client.shutdown(Shutdown::Both);
        let _ = from_broker.shutdown(Shutdown::Both);
    });
    let mut produce_filter = ProduceFilter::new(bug);
    let result = loop {
        let Ok(request) = read_frame(client) else { break Ok(()) };
        let key = field(&request, 0);
        let version = field(&request, 2);
        let frames = match ApiKey::try_from(key) {
            Ok(ApiKey::Produce) => produce_filter.pass(request, version),
            Ok(ApiKey::OffsetCommit) if bug == Bug::RewindsOffsets => {
                vec![(state::rewound(&request, version).unwrap_or(request), Expected::Unchanged)]
            }
            key => {
                let expected = key.ok().and_then(|key| handling(bug, key, &request, version));
                vec![(request, expected.unwrap_or(Expected::Unchanged))]
            }
        };
        for (frame, next) in frames {
            expected.lock().push_back(next);
            write_frame(broker, &frame)?;
        }
    };
    broker.shutdown(Shutdown::Both)?;
    result
}

/// Returns how the proxy must handle the response to `request` in order to simulate `bug`, or `None` if it needs no
/// special handling.
fn handling(bug: Bug, key: ApiKey, request: &[u8], version: i16) -> Option<Expected> {
    match key {
        ApiKey::Metadata if bug == Bug::NeverRejoins => Some(state::without_followers(version)),
        ApiKey::Metadata => Some(Expected::Metadata(version)),
        ApiKey::Fetch => fetch::fetch(bug, request, version),
        ApiKey::ShareFetch => fetch::share_fetch(bug, request, version),
        ApiKey::ListOffsets if bug == Bug::HoldsStableOffset => state::held_back(request, version),
        _ => None,
    }
}

/// Forwards the broker's responses, which are in request order, to the client.
fn forward_responses(
    broker: &TcpStream,
    client: &TcpStream,
    expected: &Mutex<VecDeque<Expected>>,
    bug: Bug,
    lost: &FullPartitions,
) -> io::Result<()> {
    loop {
        let response = read_frame(broker)?;
        let next = expected.lock().pop_front();
        let response = match next {
            Some(Expected::Dropped) => continue,
            Some(Expected::Replaced(other)) => other,
            Some(Expected::Altered(alter)) => alter(&response).unwrap_or(response),
            Some(Expected::Produced(version)) => produced(response, version, bug, lost),
            Some(Expected::Metadata(version)) if bug == Bug::NeverReturns => {
                metadata(response, version, lost)
            }
            Some(Expected::Unchanged | Expected::Metadata(_)) | None => response,
        };
        write_frame(client, &response)?;
    }
}

fn field(frame: &[u8], at: usize) -> i16 {
    frame.get(at..).and_then(<[u8]>::first_chunk).map_or(-1, |bytes| i16::from_be_bytes(*bytes))
}

fn read_frame(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = Vec::new();
    stream.take(u64::from(u32::from_be_bytes(length))).read_to_end(&mut frame)?;
    Ok(frame)
}

fn write_frame(mut stream: &TcpStream, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), frame].concat())
}
