//! The disk that holds `__consumer_offsets` and `__transaction_state` fills up.

use crate::clients::operator::NewTopic;
use crate::clients::workload::{Group, Load};
use crate::cluster::Layout;
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "coordinators-fill",
    shows: "When the only copy of a group's offsets and of the transactions' state is on a disk that \
            fills repeatedly, both continue from where they were.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 1))?;
    context.create(&cluster, &NewTopic::new("ledger", vec![vec![1]; 2]))?;
    let load = Load {
        records_per_second: Some(400),
        record_bytes: 1 << 10,
        transaction_records: Some(20),
        ..Load::new("ledger", 2)
    };
    let ledger = context.load(&cluster, &load)?;
    let group = Group::start(&cluster.bootstrap(), "billing", "ledger", 2, context.clock())?;
    context.progress("transactions go through", &ledger, 200)?;

    let disk = cluster.disk(1, 0)?;
    for _ in 0..2 {
        context.step("fill the disk", || disk.fill())?;
        context.is_full("the directory is full", &cluster, "ledger")?;
        context.step("give the space back", || disk.unfill())?;
        context.has_space("ledger has space again", &cluster, "ledger")?;
        context.progress("transactions go through", &ledger, 200)?;
    }

    context.verify_with_groups(&cluster, ledger.stop(), vec![group])?;
    context.finish(&cluster)
}
