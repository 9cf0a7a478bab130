//! Client of the active controller.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::Request;
use tokio::sync::{Mutex, watch};
use wire::client::{CallError, Client, ConnectError};
use wire::ids::{BrokerId, LeaderEpoch};

use super::forwarded_versions::ForwardedVersions;
use crate::network::Connector;

/// The connect and request timeout.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request still waits for a controller that another has replaced. Its response may be on its way.
const REPLACED_TIMEOUT: Duration = Duration::from_millis(250);

/// The active controller, as far as this broker knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ActiveController {
    /// The controller's `node.id`.
    pub(crate) id: BrokerId,
    /// The controller's leader epoch.
    pub(crate) epoch: LeaderEpoch,
    /// The `host:port` of the controller's listener.
    pub(crate) address: Arc<str>,
    pub(crate) versions: ForwardedVersions,
}

/// The reason why a request to the controller failed. Every variant is retriable.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// No active controller was found in time.
    #[error("no active controller is known")]
    Unknown,
    /// The request timed out.
    #[error("the request to the controller at {0} timed out")]
    Timeout(Arc<str>),
    /// Connecting to the controller failed.
    #[error("cannot connect to the controller at {address}: {source}")]
    Connect {
        /// The controller's address.
        address: Arc<str>,
        /// The underlying error.
        source: ConnectError,
    },
    /// The connection broke, or the controller does not support the request.
    #[error("no response from the controller at {address}: {source}")]
    Call {
        /// The controller's address.
        address: Arc<str>,
        /// The underlying error.
        source: CallError,
    },
}

/// Sends requests to the current active controller over one connection.
#[derive(Debug)]
pub struct Controllers {
    active: watch::Receiver<Option<ActiveController>>,
    connection: Mutex<Option<(Arc<str>, Arc<Client>)>>,
    client_id: String,
    connector: Connector,
}

impl Controllers {
    pub(super) fn new(
        active: watch::Receiver<Option<ActiveController>>,
        client_id: String,
        connector: Connector,
    ) -> Self {
        Self { active, connection: Mutex::default(), client_id, connector }
    }

    /// A client of the same controllers, with a connection of its own.
    pub(crate) fn apart(&self) -> Self {
        Self::new(self.active.clone(), self.client_id.clone(), self.connector.clone())
    }

    /// Sends a request to the active controller, without retries.
    ///
    /// # Errors
    /// When there is no response. The request may still have taken effect.
    pub async fn call<R: Request>(&self, request: R) -> Result<R::Response, ControllerError> {
        self.call_within(request, TIMEOUT).await
    }

    /// Like [`call`](Self::call), but waits up to `max_wait` for the response.
    pub(crate) async fn call_within<R: Request>(
        &self,
        request: R,
        max_wait: Duration,
    ) -> Result<R::Response, ControllerError> {
        let address = self.address().await.ok_or(ControllerError::Unknown)?;
        let exchange = async {
            let connected = tokio::time::timeout(TIMEOUT, self.connected(&address)).await;
            let client = connected.map_err(|_| ControllerError::Timeout(Arc::clone(&address)))??;
            call_with_timeout(Arc::clone(&address), &client, request, max_wait).await
        };
        let response = self.unless_replaced(&address, exchange).await;
        // Whoever holds the lock is about to replace the connection, or will time out on it too.
        if matches!(response, Err(ControllerError::Timeout(_)))
            && let Ok(mut connection) = self.connection.try_lock()
        {
            connection.take_if(|(to, _)| *to == address);
        }
        response
    }

    /// Sends a request that may take up to `max_wait`. It uses a separate connection so that heartbeats are not
    /// delayed.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_apart<R: Request>(
        &self,
        request: R,
        max_wait: Duration,
    ) -> Result<R::Response, ControllerError> {
        let address = self.address().await.ok_or(ControllerError::Unknown)?;
        let exchange = async {
            let client = connect(&self.connector, &address, &self.client_id).await?;
            call_with_timeout(Arc::clone(&address), &client, request, max_wait + TIMEOUT).await
        };
        self.unless_replaced(&address, exchange).await
    }

    /// Awaits an exchange with the controller at `address`, and gives up soon after another becomes active.
    async fn unless_replaced<T>(
        &self,
        address: &Arc<str>,
        exchange: impl Future<Output = Result<T, ControllerError>>,
    ) -> Result<T, ControllerError> {
        let replaced = async {
            self.until_other_than(Some(address)).await;
            tokio::time::sleep(REPLACED_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            response = exchange => response,
            () = replaced => Err(ControllerError::Timeout(Arc::clone(address))),
        }
    }

    /// Waits until a different controller becomes active.
    pub(super) async fn until_replaced(&self) {
        let address = self.active.borrow().as_ref().map(|active| Arc::clone(&active.address));
        self.until_other_than(address.as_ref()).await;
    }

    async fn until_other_than(&self, address: Option<&Arc<str>>) {
        let is_other = |active: &Option<ActiveController>| {
            active.as_ref().is_some_and(|it| Some(&it.address) != address)
        };
        if self.active.clone().wait_for(is_other).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Whether an active controller is known.
    pub(crate) fn has_active(&self) -> bool {
        self.active.borrow().is_some()
    }

    /// The versions of the active controller, if one is known.
    pub(crate) fn forwarded_versions(&self) -> Option<ForwardedVersions> {
        Some(self.active.borrow().as_ref()?.versions.clone())
    }

    /// Waits until no controller is known to be active.
    pub(crate) async fn until_unknown(&self) {
        // An error means that the broker is stopping, and knows none either.
        let _ = self.active.clone().wait_for(Option::is_none).await;
    }

    /// Waits for the active controller's address.
    async fn address(&self) -> Option<Arc<str>> {
        let mut active = self.active.clone();
        let known = tokio::time::timeout(TIMEOUT, active.wait_for(Option::is_some)).await.ok()?.ok()?;
        known.as_ref().map(|controller| Arc::clone(&controller.address))
    }

    async fn connected(&self, address: &Arc<str>) -> Result<Arc<Client>, ControllerError> {
        let mut connection = self.connection.lock().await;
        if let Some((to, client)) = &*connection
            && to == address
            && !client.is_closed()
        {
            return Ok(Arc::clone(client));
        }
        let client = Arc::new(connect(&self.connector, address, &self.client_id).await?);
        *connection = Some((Arc::clone(address), Arc::clone(&client)));
        Ok(client)
    }
}

async fn call_with_timeout<R: Request>(
    address: Arc<str>,
    client: &Client,
    request: R,
    max_wait: Duration,
) -> Result<R::Response, ControllerError> {
    match tokio::time::timeout(max_wait, client.call(request)).await {
        Ok(response) => response.map_err(|source| ControllerError::Call { address, source }),
        Err(_) => Err(ControllerError::Timeout(address)),
    }
}

/// Connects to the controller at `address`.
pub(super) async fn connect(
    connector: &Connector,
    address: &Arc<str>,
    client_id: &str,
) -> Result<Client, ControllerError> {
    match tokio::time::timeout(TIMEOUT, connector.connect(address, client_id)).await {
        Ok(client) => {
            client.map_err(|source| ControllerError::Connect { address: Arc::clone(address), source })
        }
        Err(_) => Err(ControllerError::Timeout(Arc::clone(address))),
    }
}
