//! Tests a transactional consume-and-produce pipeline whose group coordinator goes down between two transactions.
//! This situation can block librdkafka indefinitely.

use std::time::Duration;

use crate::clients::operator::NewTopic;
use crate::clients::workload::Pipeline;
use crate::cluster::{Cluster, Layout};
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};
use crate::wait::{self, Probe};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "group-coordinator-dies",
    shows: "An exactly-once worker resumes after its group coordinator has left the cluster, even where the client library blocks.",
    tier: Tier::Long,
    play: run,
};

/// How long to sleep so that the idle client refreshes its metadata and reconnects. A fixed delay is used because the
/// test cannot observe the refresh.
const CLIENT_REFRESH: Duration = Duration::from_secs(3);

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1))?;
    let dying = context.until("the group has a coordinator", || {
        Ok(Probe::Ready(cluster.operator().group_coordinator("copiers-of-orders")?))
    })?;
    let survivor = dying % 3 + 1;
    context.create(&cluster, &NewTopic::new(ORDERS, vec![vec![survivor]]))?;
    context.create(&cluster, &NewTopic::new("invoices", vec![vec![survivor]]))?;
    let pipeline = Pipeline::start(&cluster.bootstrap(), ORDERS, "invoices", 1)?;

    let mut total = 0;
    let mut copy_more = |cluster: &Cluster| {
        total += context.write(cluster, ORDERS, 20)?.acknowledged();
        context.until("the orders are copied", || {
            Ok(Probe::holds(pipeline.copied() == total, || {
                format!("{} of {total} are copied", pipeline.copied())
            }))
        })
    };
    copy_more(&cluster)?;

    // Stop the group coordinator gracefully, so that it disappears from Metadata responses before its connections
    // close. librdkafka then discards the broker while still caching it as the coordinator, which is the state in
    // which `send_offsets_to_transaction` can hang.
    context.stop(&mut cluster, dying)?;
    wait::pause(CLIENT_REFRESH);
    copy_more(&cluster)?;

    drop(pipeline);
    context.start(&mut cluster, dying)?;
    context.finish(&cluster)
}
