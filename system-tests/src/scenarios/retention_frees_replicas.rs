//! Tests that retention frees space when the disks of all replicas are full and all records are still in active
//! segments.

use super::shared::{check_all_read, start_after};
use crate::clients::workload::Load;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "retention-frees-replicas",
    shows: "A shorter retention frees every full replica, with segments of Kafka's default size and after a kill, and nothing is lost that is written afterwards.",
    tier: Tier::Default,
    play: run,
};

const PLAN: &str = "
    cluster.directory_size = '48MiB'
    topic = [{ name = 'flood', config.segment.bytes = 1_073_741_824 }]
    producer = [{ topic = 'flood', rate = 'unlimited', record_size = '16KiB', check = false }]
    step = [{ wait = 'full', topic = 'flood' }, { do = 'stop-producer', topic = 'flood' }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        start_after(session, "kill", 1)?;
        session.steps(
            "do = 'configure-topic', topic = 'flood', config.retention.ms = 1
             wait = 'used-below', node = 'all', size = '9MiB', label = 'the space is back'
             wait = 'has-space', topic = 'flood'
             do = 'configure-topic', topic = 'flood', config.retention.ms = -1",
        )?;

        let calm = context
            .load(session.cluster(), &Load { records_per_second: Some(200), ..Load::new("flood", 3) })?;
        context.progress("flood takes records", &calm, 200)?;
        let written = calm.stop();
        start_after(session, "kill", "'leader of flood-0'")?;
        session.step("wait = 'has-space', topic = 'flood'")?;
        // Check explicitly that every acknowledged record was read. `verify` alone could miss a loss here: shortly after
        // a retention change, it accepts missing records that the previous, shorter retention could have deleted.
        let history = context.verify(session.cluster(), written, Vec::new())?;
        check_all_read(history)
    })
}
