//! A layer that simulates broker bugs by altering requests and responses, so that no bug is built into the broker.

pub(crate) mod ballast;
mod bug;
mod fetch;
mod produce;
mod state;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use tokio::net::TcpStream;

use super::Layer;
use super::frames::{self, Alteration, Exchange, Handling};
use super::header::Header;
use crate::protocol::typed::{decode_response, encode_response};
pub use bug::Bug;
use produce::{FullPartitions, ProduceFilter};

/// The layer in front of the client listener of a broker that is to have a bug.
pub(crate) struct Saboteur {
    bug: Bug,
    is_test_value: fn(&[u8]) -> bool,
    full: FullPartitions,
}

impl Layer for Saboteur {
    async fn relay(&self, client: TcpStream, node: TcpStream) -> anyhow::Result<()> {
        let mut produce = ProduceFilter::new(self.bug, self.full.clone());
        frames::relay(client, node, |frame| self.plan(&mut produce, frame)).await
    }
}

impl Saboteur {
    /// `is_test_value` tells the values of a workload's records from others, such as those of internal topics.
    pub(crate) fn new(bug: Bug, is_test_value: fn(&[u8]) -> bool) -> Self {
        Self { bug, is_test_value, full: FullPartitions::default() }
    }

    fn plan(&self, produce: &mut ProduceFilter, frame: Vec<u8>) -> Vec<Exchange> {
        let Some(Header { key, version, .. }) = Header::parse(&frame) else {
            return vec![Handling::Forward.of(frame)];
        };
        let handling = match (ApiKey::try_from(key), self.bug) {
            (Ok(ApiKey::Produce), _) => return produce.pass(frame, version),
            (Ok(ApiKey::OffsetCommit), Bug::RewindsOffsets) => {
                return vec![Handling::Forward.of(state::rewound(&frame, version).unwrap_or(frame))];
            }
            (Ok(ApiKey::Metadata), Bug::NeverRejoins) => Some(state::without_followers(version)),
            (Ok(ApiKey::Metadata), Bug::NeverReturns) => {
                Some(produce::without_leaders(version, self.full.clone()))
            }
            (Ok(ApiKey::Fetch), _) => fetch::fetch(self, &frame, version),
            (Ok(ApiKey::ShareFetch), Bug::Withholds) => Some(fetch::share_fetch(version)),
            (Ok(ApiKey::ListOffsets), Bug::HoldsStableOffset) => state::held_back(&frame, version),
            _ => None,
        };
        vec![handling.unwrap_or(Handling::Forward).of(frame)]
    }
}

/// Rewrites a response before it reaches the client.
fn altered<R: Decodable + Encodable + HeaderVersion>(
    version: i16,
    alter: impl FnOnce(&mut R) + Send + 'static,
) -> Handling {
    Handling::Alter(Alteration(Box::new(move |frame| {
        let (header, mut response) = decode_response(Bytes::copy_from_slice(frame), version).ok()?;
        alter(&mut response);
        encode_response(header.correlation_id, &response, version).ok()
    })))
}
