//! The configured addresses of other controllers, for a controller that has lost its list of voters.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use futures::future::join_all;
use metadata::quorum::Voter;
use tokio::net::lookup_host;
use tokio::time::timeout;

/// The DNS lookup timeout. A host name that does not resolve in time is assumed to be another controller's.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The `servers` that are neither this controller's `advertised` address nor one of its `listeners`.
pub(crate) async fn other_controllers(
    servers: &[String],
    advertised: &Voter,
    listeners: &[(String, SocketAddr)],
) -> Vec<Voter> {
    let servers = servers.iter().filter_map(|server| wire::address::split(server));
    let servers: Vec<Voter> = servers
        .filter(|(host, port)| *port != 0 && (*host, *port) != (&advertised.host, advertised.port))
        .map(|(host, port)| Voter { host: host.to_owned(), port, ..Voter::default() })
        .collect();
    let are_own = join_all(servers.iter().map(|server| is_own(server, listeners))).await;
    servers.into_iter().zip(are_own).filter_map(|(server, is_own)| (!is_own).then_some(server)).collect()
}

async fn is_own(server: &Voter, listeners: &[(String, SocketAddr)]) -> bool {
    let Some((_, bound)) = listeners.iter().find(|(_, bound)| bound.port() == server.port) else {
        return false;
    };
    let Ok(Ok(mut resolved)) =
        timeout(LOOKUP_TIMEOUT, lookup_host((server.host.as_str(), server.port))).await
    else {
        return false;
    };
    // For a wildcard listener, test whether the address belongs to this host by binding to it.
    resolved.any(|address| {
        address == *bound || (bound.ip().is_unspecified() && UdpSocket::bind((address.ip(), 0)).is_ok())
    })
}
