//! `min.insync.replicas` changes while replicas are down.

use anyhow::ensure;
use kafka_protocol::error::ResponseError;

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{ORDERS, Scenario, Stage, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "min-isr-changes",
    shows: "Changing min.insync.replicas neither makes a stale replica electable nor leaves a partition without a leader.",
    tier: Tier::Long,
    play,
};

const MIN_ISR: &str = "min.insync.replicas";

fn play(stage: &Stage) -> anyhow::Result<()> {
    let layout = Layout::new(3, 1).property(MIN_ISR, 2).property("controlled.shutdown.wait.ms", 0);
    let mut cluster = stage.cluster_with_controller(&layout)?;
    let operator = cluster.operator();
    stage.create(&cluster, &NewTopic::new(ORDERS, vec![vec![2, 3]]))?;
    stage.stop(&mut cluster, 3)?;
    stage.partitions("the leader is alone", &cluster, ORDERS, |partition| partition.in_sync == [2])?;
    stage.step("a value for one broker is refused", || {
        let result = operator.configure_brokers(Some(2), &[(MIN_ISR, "1")]);
        let code = result.err().and_then(|error| error.code());
        ensure!(code == Some(ResponseError::InvalidConfig), "the error code is {code:?}");
        Ok(())
    })?;
    stage.step("lower it for the cluster", || Ok(operator.configure_brokers(None, &[(MIN_ISR, "1")])?))?;
    let written = stage.write(&cluster, ORDERS, 100)?;
    stage.stop(&mut cluster, 2)?;
    stage.partitions("there is no leader", &cluster, ORDERS, |partition| !partition.is_led())?;
    stage.step("raise it again", || Ok(operator.configure_brokers(None, &[(MIN_ISR, "2")])?))?;
    // The stale replica returns first.
    stage.start(&mut cluster, 3)?;
    stage.start(&mut cluster, 2)?;
    stage.partitions("both replicas are in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    stage.verify_from_zero(&cluster, written)
}
