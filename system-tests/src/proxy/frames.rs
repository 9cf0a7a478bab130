//! Relays Kafka requests and responses frame by frame. Responses keep the order of their requests.

use std::time::Duration;
use std::{fmt, io};

use bytes::Buf;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, sleep_until};

/// The maximum frame size, which exceeds the broker's default request and response limits.
const FRAME_BYTES_MAX: u32 = 256 << 20;
/// The per-connection limit on in-flight requests, and on delayed responses.
const QUEUE_LENGTH: usize = 64;

/// A request, and what the relay does with it.
pub(super) struct Exchange {
    pub(super) request: Vec<u8>,
    pub(super) handling: Handling,
    /// How long the response is held back.
    pub(super) latency: Duration,
}

#[derive(Debug, Default)]
pub(super) enum Handling {
    /// Forward the request and its response.
    #[default]
    Forward,
    /// Forward a request that gets no response: a Produce request with `acks=0`.
    ForwardOneWay,
    /// Forward the request, and rewrite its response.
    Alter(Alteration),
    /// Forward a request that the client did not send, and drop its response.
    DropResponse,
    /// Forward the request, and reset the connection when the broker has responded. The guard is dropped then.
    LoseResponse(Box<dyn fmt::Debug + Send>),
    /// Respond with this frame without forwarding the request.
    Respond(Vec<u8>),
    /// Reset the connection without forwarding the request.
    Reset,
}

/// Returns the frame that replaces a response, or `None` to leave the response unchanged.
type Rewrite = dyn FnOnce(&[u8]) -> Option<Vec<u8>> + Send;

pub(super) struct Alteration(pub(super) Box<Rewrite>);

impl fmt::Debug for Alteration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Alteration").finish_non_exhaustive()
    }
}

impl Handling {
    /// Applies this handling to `request`, without latency.
    pub(super) const fn of(self, request: Vec<u8>) -> Exchange {
        Exchange { request, handling: self, latency: Duration::ZERO }
    }
}

/// The handling and the latency of a response that is outstanding.
type InFlight = (Handling, Duration);

/// A response, and the time at which the client gets it.
type Scheduled = (Instant, Vec<u8>);

/// Signals that the client's connection must be reset.
struct Reset;

/// Relays one connection. `plan` turns each of the client's requests into the exchanges that take its place.
pub(super) async fn relay(
    mut client: TcpStream,
    mut broker: TcpStream,
    plan: impl FnMut(Vec<u8>) -> Vec<Exchange>,
) -> anyhow::Result<()> {
    let (from_client, to_client) = client.split();
    let (from_broker, to_broker) = broker.split();
    let (requests, in_flight) = mpsc::channel(QUEUE_LENGTH);
    let (responses, scheduled) = mpsc::channel(QUEUE_LENGTH);
    // Wait for `deliver` too, so that queued responses reach the client before the connection is closed.
    let respond =
        async { tokio::join!(collect(from_broker, in_flight, responses), deliver(scheduled, to_client)).0 };
    let Reset = tokio::select! {
        end = forward(from_client, to_broker, requests, plan) => end?,
        end = respond => end?,
    };

    // Set the linger time to zero, so that closing the socket sends a TCP RST.
    Ok(rustix::net::sockopt::set_socket_linger(&client, Some(Duration::ZERO))?)
}

async fn forward(
    mut client: ReadHalf<'_>,
    mut broker: WriteHalf<'_>,
    in_flight: Sender<InFlight>,
    mut plan: impl FnMut(Vec<u8>) -> Vec<Exchange>,
) -> io::Result<Reset> {
    'requests: loop {
        let frame = match read_frame(&mut client).await {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break broker.shutdown().await?,
            frame => frame?,
        };
        for Exchange { request, handling, latency } in plan(frame) {
            match handling {
                Handling::Reset => return Ok(Reset),
                Handling::Respond(_) => {}
                Handling::ForwardOneWay => {
                    write_frame(&mut broker, &request).await?;
                    continue;
                }
                _ => write_frame(&mut broker, &request).await?,
            }
            let is_last = matches!(handling, Handling::LoseResponse(_));
            in_flight.send((handling, latency)).await.map_err(|_| closed())?;
            // Forward nothing after a request whose response will be lost. Any later request would also lose its
            // response, and a fault would affect more requests than it was configured to.
            if is_last {
                break 'requests;
            }
        }
    }
    // The connection ends when the outstanding responses have been handled.
    drop(in_flight);
    std::future::pending().await
}

/// Reads the broker's responses without waiting for delayed ones to be delivered, so that the delays of pipelined
/// requests overlap.
async fn collect(
    mut broker: ReadHalf<'_>,
    mut in_flight: Receiver<InFlight>,
    responses: Sender<Scheduled>,
) -> io::Result<Reset> {
    loop {
        let mut byte = [0];
        let (handling, latency) = tokio::select! {
            biased;
            next = in_flight.recv() => next.ok_or_else(closed)?,
            Ok(0) | Err(_) = broker.peek(&mut byte) => return Err(closed()),
        };
        let frame = match handling {
            Handling::Forward => read_frame(&mut broker).await?,
            Handling::ForwardOneWay => continue,
            Handling::Alter(Alteration(rewrite)) => {
                let frame = read_frame(&mut broker).await?;
                rewrite(&frame).unwrap_or(frame)
            }
            Handling::DropResponse => {
                read_frame(&mut broker).await?;
                continue;
            }
            Handling::LoseResponse(_guard) => return read_frame(&mut broker).await.map(|_| Reset),
            Handling::Respond(frame) => frame,
            Handling::Reset => return Ok(Reset),
        };
        responses.send((Instant::now() + latency, frame)).await.map_err(|_| closed())?;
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
    stream.write_all_buf(&mut Buf::chain(length.as_slice(), frame)).await?;
    stream.flush().await
}

fn closed() -> io::Error {
    io::ErrorKind::ConnectionAborted.into()
}
