//! Detects brokers whose process has exited, so that their partitions get new leaders before their sessions
//! time out.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use metadata::BrokerImage;
use tokio::time::sleep;

use super::ControllerNode;
use crate::network::connector;

/// A broker is probed if it has not fetched metadata for this long. A running broker fetches at least every 500
/// ms.
const FETCH_GAP_MAX: Duration = Duration::from_millis(750);
/// The interval between checks.
const INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of a connection probe. A broker that has not refused the connection by then may be alive.
const REFUSAL_MAX: Duration = Duration::from_millis(500);

/// Fences brokers that have stopped fetching metadata and refuse connections. A broker that merely hangs or is
/// unreachable keeps its session until `broker.session.timeout.ms` expires.
pub(super) async fn watch(node: Arc<ControllerNode>) {
    let mut leadership = node.member.leadership();
    while leadership.wait_for(|leadership| leadership.active).await.is_ok() {
        let since = Instant::now();
        while leadership.borrow_and_update().active {
            sleep(INTERVAL).await;
            check_brokers(&node, since).await;
        }
    }
}

/// Probes the brokers that have stopped fetching metadata, and fences the dead ones. Only the time after `since`,
/// when this controller became the leader, counts as silence.
async fn check_brokers(node: &ControllerNode, since: Instant) {
    let image = Arc::clone(&node.member.log().committed().borrow().image);
    let is_silent = |broker: &&BrokerImage| {
        let fetched_at = node.last_fetch_of(broker.id).map_or(since, |fetched_at| fetched_at.max(since));
        (!broker.fenced || broker.is_full()) && fetched_at.elapsed() > FETCH_GAP_MAX
    };
    join_all(image.brokers().filter(is_silent).map(|broker| async {
        if is_dead(broker).await {
            let id = broker.id;
            let epoch = broker.epoch;
            // Ignore errors: fencing fails only after a leader change, and the new leader detects the dead broker
            // itself.
            let _ = node.controller.decide(move |draft| draft.fence_dead(id, epoch)).await;
        }
    }))
    .await;
}

/// Whether all of the broker's listeners refuse connections. A running process keeps them open.
async fn is_dead(broker: &BrokerImage) -> bool {
    let refusals = broker
        .endpoints
        .iter()
        .map(|endpoint| connector::is_refused((endpoint.host.as_str(), endpoint.port), REFUSAL_MAX));
    !broker.endpoints.is_empty() && join_all(refusals).await.into_iter().all(|refused| refused)
}
