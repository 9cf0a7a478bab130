//! Tests an operator deleting individual files from a partition's only replica, and copying outdated files back in.

use super::shared::start_after;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "replaced-files",
    shows: "Single segments, checkpoints and the configuration are deleted, and a directory is replaced by \
            an older copy: the only replica loses nothing, also after a restart.",
    tier: Tier::Long,
    play: run,
};

const PLAN: &str = "
    cluster = { nodes = 1, directory_size = '512MiB' }
    topic = [{ name = 'notes', partitions = 2 }]
    producer = [{ topic = 'notes', rate = 500, record_size = '16KiB' }]
    step = [
      { wait = 'progress', topic = 'notes', records = 500 },
      { do = 'run-on-disk', node = 1, command = 'rm -rf -- *-checkpoint notes-*/*index notes-*/*-checkpoint' },
      { wait = 'progress', topic = 'notes', records = 200 },
      # cp fails if a segment roll renames a file that it has listed.
      { do = 'pause', node = 1 },
      { do = 'run-on-disk', node = 1, command = 'cp -r notes-0 backup' },
      { do = 'resume', node = 1 },
      { wait = 'progress', topic = 'notes', records = 200 },
      # The first rm fails if the broker rolls a new segment meanwhile.
      { do = 'run-on-disk', node = 1, command = 'rm -rf notes-0 || rm -rf notes-0' },
      { do = 'run-on-disk', node = 1, command = 'mv -T backup notes-0 && rm notes-1/00000000000000000000.log' },
    ]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        session.act("delete the configuration", |cluster| cluster.node(1)?.delete_configuration())?;
        session.steps(
            "wait = 'no-leader', topic = 'notes'
             do = 'restore-files', node = 1, timeout = '0s'
             wait = 'in-sync', topic = 'notes'
             wait = 'progress', topic = 'notes', records = 200
             do = 'stop-producer', topic = 'notes'",
        )?;
        start_after(session, "stop", 1)?;
        session.step("wait = 'in-sync', topic = 'notes'")
    })
}
