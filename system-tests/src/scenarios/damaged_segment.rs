//! A block of a closed segment is zeroed while the partition leader is running.

use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "damaged-segment",
    shows: "A zeroed block in a closed segment costs consumers no record: the leader reports it and repairs it from another replica.",
    tier: Tier::Default,
    play: run,
};

const PLAN: &str = "
    cluster.directory_size = '64MiB'
    topic = [{ name = 'orders', partitions = 1 }]
    producer = [{ topic = 'orders', rate = 500, record_size = '4KiB' }]
    step = [{ wait = 'progress', topic = 'orders', records = 800 }, { do = 'stop-producer', topic = 'orders' }]";

const CHECKSUM: &str = "cat orders-0/*.log | cksum";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
let disk = session.cluster().disk(1, 0)?;
let checksum = disk.output(CHECKSUM)?;
let segment = disk.output("ls orders-0/*.log | sed -n 2p")?;
session.steps(&format!("do = 'run-on-disk', node = 1, command = 'dd if=/dev/zero of={segment} bs=4096 count=1 conv=notrunc'
             do = 'read-back', topic = 'orders'
             wait = 'on-disk', node = 1, command = '{CHECKSUM} | grep -x \"{checksum}\"'
             expect = 'log', node = 1, contains = '{segment}'
             wait = 'in-sync', topic = 'orders'"))
})
}
