//! Starts the damaged node and determines the outcome for each partition.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use system_tests::wait::{self, Probe};

use super::files::{Files, file_name};
use super::fixture::{CELLS, COMPACTED, Fixture, LATE};
use super::reader::{Problems, Reader};
use super::writer::{self, Partition};
use super::{Outcome, TIMEOUT};

/// Starts node 1. Returns its output if it exits instead of serving.
pub(crate) fn start(fixture: &mut Fixture) -> anyhow::Result<Option<String>> {
    let logged = fixture.node().log().len();
    let Err(error) = fixture.cluster.revive() else { return Ok(None) };
    let status = fixture.node().ended().ok_or(error)?;
    let output = fixture.node().log().split_off(logged);
    ensure!(
        status.code().is_some_and(|code| code != 0) && !output.contains("panicked"),
        "{status}: {output}"
    );
    fixture.cluster.node(1)?.kill();
    Ok(Some(output))
}

/// Checks the damaged node after its restart. `intact` holds its files from before the damage, and `logged` is the
/// length of its log output at that time.
pub(crate) fn check(
    fixture: &Fixture,
    intact: &Files,
    damaged: &[PathBuf],
    logged: usize,
) -> anyhow::Result<Problems> {
    let mut problems = if fixture.is_replicated() { check_repair(fixture)? } else { read(fixture)? };
    check_writes(fixture, &mut problems)?;
    let output = fixture.node().log().split_off(logged);
    ensure!(!output.contains("panicked"), "the broker panicked: {output}");
    for (partition, outcome) in &mut problems {
        match outcome {
            Outcome::Error(error) if fixture.is_replicated() => {
                *outcome = Outcome::Wrong(format!("{error}, despite healthy replicas"))
            }
            Outcome::Error(error) if !is_logged(&output, partition) => {
                *outcome = Outcome::Wrong(format!("{error}, but no warning names the partition"))
            }
            _ => {}
        }
    }
    if !fixture.is_replicated() {
        check_segments(fixture, intact, damaged, &mut problems);
    }
    Ok(problems)
}

fn read(fixture: &Fixture) -> anyhow::Result<Problems> {
    std::thread::scope(|scope| {
        let mut problems = Problems::new();
        for reader in [CELLS, COMPACTED, LATE].map(|topic| scope.spawn(move || Reader::check(fixture, topic)))
        {
            problems.extend(reader.join().unwrap()?);
        }
        Ok(problems)
    })
}

/// Checks that node 1 serves every record. If a read makes the node detect damage and give up leadership, it must
/// repair its replica and then serve every record.
fn check_repair(fixture: &Fixture) -> anyhow::Result<Problems> {
    let (mut problems, mut unrepaired) = (Problems::new(), BTreeSet::new());
    for _ in 0..2 {
        let out_of_sync = fixture.lead_from_node_1()?;
        problems.extend(read(fixture)?);
        unrepaired = fixture.not_led_by_node_1()?;
        if unrepaired == out_of_sync {
            break;
        }
    }
    for partition in unrepaired {
        problems.entry(partition).or_insert_with(|| Outcome::Wrong("the replica is not repaired".into()));
    }
    let caught_up = wait::until(TIMEOUT, || {
        let quorum = fixture.cluster.operator().quorum()?;
        let state = fixture.node().controller_state().context("the controller reports no state")?;
        Ok(Probe::holds(quorum.lagging.is_empty() && state == "online", || format!("{state}, {quorum:?}")))
    });
    caught_up.context("the voter is not repaired")?;
    Ok(problems)
}

fn check_writes(fixture: &Fixture, problems: &mut Problems) -> anyhow::Result<()> {
    let producer = writer::producer(&fixture.cluster.bootstrap(), false)?;
    let served = fixture.expected.keys().filter(|partition| !problems.contains_key(partition));
    for (partition, record) in writer::write(&producer, served, fixture.timestamp)? {
        if record.offset <= fixture.expected[&partition].last().unwrap().offset {
            problems.insert(partition, Outcome::Wrong(format!("offset {} is used again", record.offset)));
        }
    }
    Ok(())
}

/// Checks that the broker kept every undamaged segment on disk, even if renamed. With one replica, a segment is
/// the only copy of its records.
fn check_segments(fixture: &Fixture, intact: &Files, damaged: &[PathBuf], problems: &mut Problems) {
    let now = Files::read(fixture.node());
    for partition in fixture.expected.keys().filter(|(topic, _)| topic != COMPACTED) {
        let directory = fixture.directory(partition);
        let damaged = damaged.iter().map(PathBuf::as_path).find(|path| path.starts_with(&directory));
        if let [segment, ..] = intact.destroyed_segments(&directory, damaged, &now)[..] {
            let reason = format!("the intact segment {} was destroyed", file_name(segment));
            problems.insert(partition.clone(), Outcome::Wrong(reason));
        }
    }
}

fn is_logged(output: &str, (topic, index): &Partition) -> bool {
    let name = format!("{topic}-{index}");
    let warnings = output.lines().filter(|line| line.contains("WARN") || line.contains("ERROR"));
    warnings
        .flat_map(|line| line.split(&name).skip(1))
        .any(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
}
