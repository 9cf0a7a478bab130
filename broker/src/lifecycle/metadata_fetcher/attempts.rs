//! Concurrent connection attempts, so that a controller that does not respond does not delay the next one.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use wire::client::Client;

use crate::lifecycle::controllers::{ControllerError, connect};
use crate::network::Connector;

type Attempt = (Arc<str>, Result<Client, ControllerError>);

/// The attempts in flight: at most one for each address.
#[derive(Default)]
pub(super) struct Attempts {
    addresses: BTreeSet<Arc<str>>,
    pending: FuturesUnordered<BoxFuture<'static, Attempt>>,
}

impl Attempts {
    pub(super) fn start(&mut self, address: Arc<str>, connector: &Connector, client_id: &str) {
        if self.addresses.insert(Arc::clone(&address)) {
            let (connector, client_id) = (connector.clone(), client_id.to_owned());
            let attempt = async move {
                let connected = connect(&connector, &address, &client_id).await;
                (address, connected)
            };
            self.pending.push(attempt.boxed());
        }
    }

    pub(super) fn cancel(&mut self) {
        if !self.addresses.is_empty() {
            *self = Self::default();
        }
    }

    /// The next attempt to end; `None` if none is in flight.
    pub(super) async fn next(&mut self) -> Option<Attempt> {
        let attempt = self.pending.next().await?;
        self.addresses.remove(&attempt.0);
        Some(attempt)
    }
}
