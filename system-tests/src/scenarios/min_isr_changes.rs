//! `min.insync.replicas` changes while replicas are down.

use anyhow::ensure;
use kafka_protocol::error::ResponseError;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "min-isr-changes",
    shows: "Changing min.insync.replicas neither makes a stale replica electable nor leaves a partition without a leader.",
    tier: Tier::Long,
    play: run,
};

const MIN_ISR: &str = "min.insync.replicas";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout::new(3, 1).property(MIN_ISR, 2).property("controlled.shutdown.wait.ms", 0);
    let mut cluster = context.cluster_with_controller(&layout)?;
    let operator = cluster.operator();
    context.create(&cluster, &NewTopic::new(ORDERS, vec![vec![2, 3]]))?;

    context.stop(&mut cluster, 3)?;
    context.partitions("the leader is alone", &cluster, ORDERS, |partition| partition.in_sync == [2])?;
    context.step("a value for one broker is refused", || {
        let result = operator.configure_brokers(Some(2), &[(MIN_ISR, "1")]);
        let code = result.err().and_then(|error| error.code());
        ensure!(code == Some(ResponseError::InvalidConfig), "the error code is {code:?}");
        Ok(())
    })?;

    context.step("lower it for the cluster", || Ok(operator.configure_brokers(None, &[(MIN_ISR, "1")])?))?;
    let written = context.write(&cluster, ORDERS, 100)?;

    context.stop(&mut cluster, 2)?;
    context.partitions("there is no leader", &cluster, ORDERS, |partition| !partition.is_led())?;
    context.step("raise it again", || Ok(operator.configure_brokers(None, &[(MIN_ISR, "2")])?))?;

    // Restart the out-of-date replica, node 3, first. If it were wrongly elected leader, the check below would find
    // records missing.
    context.start(&mut cluster, 3)?;
    context.start(&mut cluster, 2)?;
    context.partitions("both replicas are in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    context.verify_from_zero(&cluster, written)?;
    context.finish(&cluster)
}
