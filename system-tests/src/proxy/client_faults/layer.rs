//! The layer that applies the rules to the requests of a broker's clients.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::request::Request;
use super::rules::{Connection, Decision, Rules};
use crate::proxy::Layer;
use crate::proxy::frames::{self, Alteration, Exchange, Handling};

/// The layer in front of the client listener of `node`.
pub(crate) struct ClientFaults {
    pub(crate) node: i32,
    pub(crate) rules: Arc<Mutex<Rules>>,
    /// Called whenever a fault ends because it has affected its configured number of requests.
    pub(crate) on_end: Box<dyn Fn(&Rules) + Send + Sync>,
}

impl Layer for ClientFaults {
    async fn relay(&self, client: TcpStream, node: TcpStream) -> anyhow::Result<()> {
        let mut connection = Connection::new(self.node);
        frames::relay(client, node, |frame| vec![self.plan(&mut connection, frame)]).await
    }
}

impl ClientFaults {
    fn plan(&self, connection: &mut Connection, frame: Vec<u8>) -> Exchange {
        let Some(request) = Request::parse(&frame) else { return Handling::Forward.of(frame) };
        let mut rules = self.rules.lock();
        let Decision { handling, latency, ends_fault } = rules.decide(connection, &request);
        if ends_fault {
            (self.on_end)(&rules);
        }

        let handling = match handling {
            Handling::Forward if !request.has_response() => Handling::ForwardOneWay,
            Handling::Forward if request.api.name == "Metadata" => {
                let (rules, version) = (Arc::clone(&self.rules), request.version);
                Handling::Alter(Alteration(Box::new(move |response| {
                    rules.lock().learn_topic_ids(response, version);
                    None
                })))
            }
            handling => handling,
        };
        Exchange { request: frame, handling, latency }
    }
}
