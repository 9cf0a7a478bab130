//! A layer that adds latency. Unlike netem, it needs neither root nor a kernel module.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};

use super::{Layer, chunks};

/// Reading continues while earlier chunks wait, so that their delays do not add up.
const CHUNKS_IN_FLIGHT: usize = 256;

/// Delays each direction by half of the round trip.
pub(crate) struct Delay {
    pub(crate) round_trip: Duration,
}

impl Layer for Delay {
    async fn relay(&self, client: TcpStream, node: TcpStream) -> anyhow::Result<()> {
        let hold = || {
            let due = Instant::now() + self.round_trip / 2;
            async move {
                sleep_until(due).await;
                Ok(())
            }
        };
        chunks::relay(client, node, CHUNKS_IN_FLIGHT, hold).await
    }
}
