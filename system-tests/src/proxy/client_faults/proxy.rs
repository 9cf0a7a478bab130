//! A proxy that forwards Kafka requests and responses between clients and a broker, injecting the configured
//! faults.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, sleep_until};

use super::request::Request;
use super::rules::{Connection, Decision, Handling, Rules};

/// The maximum frame size, which exceeds the broker's default request and response limits.
const FRAME_BYTES_MAX: u32 = 256 << 20;
/// The per-connection limit on in-flight requests, and on delayed responses.
const QUEUE_LENGTH: usize = 64;

/// Proxies the client listener of a node. `on_end` is called whenever a fault expires because it has affected its
/// configured number of requests.
pub(crate) async fn serve(
    listener: TcpListener,
    node: i32,
    broker: SocketAddr,
    rules: Arc<Mutex<Rules>>,
    on_end: impl Fn(&Rules) + Send + Sync + 'static,
) {
    let proxy = Arc::new(Proxy { node, broker, rules, on_end: Box::new(on_end) });
    while let Ok((client, _)) = listener.accept().await {
        let proxy = Arc::clone(&proxy);
        // Ignore the task's result: on an error, such as the broker being down, the client's connection just
        // closes.
        tokio::spawn(async move { proxy.connect(client).await });
    }
}

struct Proxy {
    node: i32,
    broker: SocketAddr,
    rules: Arc<Mutex<Rules>>,
    on_end: Box<dyn Fn(&Rules) + Send + Sync>,
}

/// A request whose response is outstanding. Responses keep the order of their requests.
struct InFlight {
    decision: Decision,
    /// The version of the request, if it is a Metadata request.
    metadata_version: Option<i16>,
}

/// A response, and the time at which the client gets it.
type Scheduled = (Instant, Vec<u8>);

/// Signals that an injected fault requires the client's connection to be reset.
struct Reset;

impl Proxy {
    async fn connect(&self, mut client: TcpStream) -> io::Result<()> {
        let mut broker = TcpStream::connect(self.broker).await?;
        client.set_nodelay(true)?;
        broker.set_nodelay(true)?;

        let (from_client, to_client) = client.split();
        let (from_broker, to_broker) = broker.split();
        let (requests, in_flight) = mpsc::channel(QUEUE_LENGTH);
        let (responses, scheduled) = mpsc::channel(QUEUE_LENGTH);
        // Wait for `deliver` too, so that queued responses reach the client before the connection is closed.
        let respond = async {
            tokio::join!(self.collect(from_broker, in_flight, responses), deliver(scheduled, to_client)).0
        };
        let Reset = tokio::select! {
            end = self.forward(from_client, to_broker, requests) => end?,
            end = respond => end?,
        };

        // Set the linger time to zero, so that closing the socket sends a TCP RST.
        Ok(rustix::net::sockopt::set_socket_linger(&client, Some(Duration::ZERO))?)
    }

    async fn forward(
        &self,
        mut client: ReadHalf<'_>,
        mut broker: WriteHalf<'_>,
        in_flight: Sender<InFlight>,
    ) -> io::Result<Reset> {
        let mut connection = Connection::new(self.node);
        loop {
            let frame = read_frame(&mut client).await?;
            let request = Request::parse(&frame);
            let decision =
                request.as_ref().map(|request| self.decide(&mut connection, request)).unwrap_or_default();
            let is_last = matches!(decision.handling, Handling::LoseResponse(_));
            match decision.handling {
                Handling::Reset => return Ok(Reset),
                Handling::Respond(_) => {}
                Handling::Forward | Handling::LoseResponse(_) => write_frame(&mut broker, &frame).await?,
            }

            if request.as_ref().is_none_or(Request::has_response) {
                let metadata_version =
                    request.filter(|request| request.api.name == "Metadata").map(|request| request.version);
                in_flight.send(InFlight { decision, metadata_version }).await.map_err(|_| closed())?;
            }
            if is_last {
                // This request's response will be dropped by resetting the connection, so forward nothing more. Any
                // later request would also lose its response, and the fault would affect more requests than it was
                // configured to.
                return std::future::pending().await;
            }
        }
    }

    fn decide(&self, connection: &mut Connection, request: &Request<'_>) -> Decision {
        let mut rules = self.rules.lock();
        let decision = rules.decide(connection, request);
        if decision.ends_fault {
            (self.on_end)(&rules);
        }
        decision
    }

    /// Reads the broker's responses without waiting for delayed ones to be delivered, so that the delays of
    /// pipelined requests overlap.
    async fn collect(
        &self,
        mut broker: ReadHalf<'_>,
        mut in_flight: Receiver<InFlight>,
        responses: Sender<Scheduled>,
    ) -> io::Result<Reset> {
        loop {
            let mut byte = [0];
            let InFlight { decision, metadata_version } = tokio::select! {
                next = in_flight.recv() => next.ok_or_else(closed)?,
                Ok(0) | Err(_) = broker.peek(&mut byte) => return Err(closed()),
            };
            let frame = match decision.handling {
                Handling::Forward => read_frame(&mut broker).await?,
                Handling::Respond(frame) => frame,
                Handling::LoseResponse(_hit) => return read_frame(&mut broker).await.map(|_| Reset),
                Handling::Reset => return Ok(Reset),
            };

            if let Some(version) = metadata_version {
                self.rules.lock().learn_topic_ids(&frame, version);
            }
            responses.send((Instant::now() + decision.latency, frame)).await.map_err(|_| closed())?;
        }
    }
}

async fn deliver(mut responses: Receiver<Scheduled>, mut client: WriteHalf<'_>) -> io::Result<()> {
    while let Some((due, frame)) = responses.recv().await {
        // Skip the timer if the response is already due: Tokio rounds sleeps up to the next millisecond.
        if due > Instant::now() {
            sleep_until(due).await;
        }
        write_frame(&mut client, &frame).await?;
    }
    Ok(())
}

pub(super) async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    if length > FRAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = vec![0; length as usize];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

pub(super) async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes();
    stream.write_all_buf(&mut Buf::chain(length.as_slice(), frame)).await
}

fn closed() -> io::Error {
    io::ErrorKind::ConnectionAborted.into()
}
