//! Tests every kind of damage on every kind of file in a log or metadata directory. Each combination runs on a
//! single-node cluster and on one node of a three-node cluster.
//!
//! A single node must serve every record or report an explicit error. A three-node cluster must lose nothing.
//! The tests named `long_…` run every combination, and the others a sample.
//!
//! `DAMAGE_CELLS` selects cells by comma-separated substrings, such as `middle.log:zeroed,txnindex`.

mod damage;
mod files;
mod fixture;
mod reader;
mod restart;
mod results;
mod writer;

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use system_tests::cluster::tail;

use files::{Files, Kinds, file_name, node_kinds, partition_kinds};
use fixture::{CELLS, Fixture};
use results::{Cell, conclude, report};

const TIMEOUT: Duration = Duration::from_secs(45);
/// The number of parallel clusters for the test cases that each need a restart. These cases spend most of their
/// time waiting.
const CLUSTERS: usize = 3;

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// The damage does not change this file: it is empty, or has had only one version.
    Unchanged,
    Served,
    /// Consumers get an error, and the broker logs a warning.
    Error(String),
    /// The node refuses to start with an error that names the file, and serves every record once the file is
    /// restored.
    Refused,
    Wrong(String),
}

#[test]
fn partition_files_on_one_node() -> anyhow::Result<()> {
    partition_files(1, Cell::diagonal)
}

#[test]
#[ignore = "long"]
fn long_partition_files_on_one_node() -> anyhow::Result<()> {
    partition_files(1, Cell::selected)
}

#[test]
fn partition_files_on_one_of_three() -> anyhow::Result<()> {
    partition_files(3, Cell::diagonal)
}

#[test]
#[ignore = "long"]
fn long_partition_files_on_one_of_three() -> anyhow::Result<()> {
    partition_files(3, Cell::selected)
}

#[test]
fn node_files_on_one_node() -> anyhow::Result<()> {
    node_files(1, Cell::each_damage_once)
}

#[test]
#[ignore = "long"]
fn long_node_files_on_one_node() -> anyhow::Result<()> {
    node_files(1, Cell::selected)
}

#[test]
#[ignore = "long"]
fn long_node_files_on_one_of_three() -> anyhow::Result<()> {
    node_files(3, Cell::selected)
}

fn stopped_fixture(nodes: u8, partitions: usize) -> anyhow::Result<Fixture> {
    let mut fixture = Fixture::new(nodes, partitions).context("preparing a cluster")?;
    fixture.stop()?;
    Ok(fixture)
}

/// Tests damage to partition files. Each combination of file and damage gets its own partition, so one restart
/// covers all.
fn partition_files(nodes: u8, select: fn(&Kinds) -> Vec<Cell>) -> anyhow::Result<()> {
    let kinds = |fixture: &Fixture, index| partition_kinds(&fixture.directory(&(CELLS.into(), index)));
    let cells = select(&kinds(&stopped_fixture(nodes, 1)?, 0));
    let mut fixture = stopped_fixture(nodes, cells.len() + 1)?;
    let (intact, logged) = (Files::read(fixture.node()), fixture.node().log().len());

    let (mut paths, mut outcomes) = (Vec::new(), Vec::new());
    for (index, cell) in (0..).zip(&cells) {
        let path = kinds(&fixture, index).remove(&cell.kind).with_context(|| format!("no {}", cell.kind))?;
        outcomes.push(if fixture.damage(&path, cell.damage)? { Outcome::Served } else { Outcome::Unchanged });
        paths.push(path);
    }

    if let Some(output) = restart::start(&mut fixture)? {
        bail!("a damaged partition stops the whole node:\n{output}");
    }
    let problems = restart::check(&fixture, &intact, &paths, logged);
    let mut problems = problems.with_context(|| tail(&fixture.node().log(), 50))?;

    let mut failures = Vec::new();
    for ((index, cell), otherwise) in (0..).zip(&cells).zip(outcomes) {
        let outcome = match problems.remove(&(CELLS.into(), index)) {
            Some(Outcome::Error(error)) if cell.is_derived() => {
                Outcome::Wrong(format!("not rebuilt: {error}"))
            }
            outcome => outcome.unwrap_or(otherwise),
        };
        failures.extend(report(&fixture, &format!("{} [{CELLS}-{index}]", cell.name()), &outcome));
    }
    if !problems.is_empty() {
        failures.extend(report(&fixture, "undamaged partitions", &Outcome::Wrong(format!("{problems:?}"))));
    }
    conclude(failures)
}

/// Tests damage to files outside partitions, with one restart per combination of file and damage.
fn node_files(nodes: u8, select: fn(&Kinds) -> Vec<Cell>) -> anyhow::Result<()> {
    let cells = select(&node_kinds(stopped_fixture(nodes, 1)?.node()));
    std::thread::scope(|scope| {
        let shares = (0..CLUSTERS).map(|first| cells.iter().skip(first).step_by(CLUSTERS));
        let workers: Vec<_> = shares.map(|share| scope.spawn(move || node_cells(nodes, share))).collect();
        let results = workers.into_iter().map(|worker| worker.join().unwrap());
        conclude(
            results.flat_map(|result| result.unwrap_or_else(|error| vec![format!("{error:#}")])).collect(),
        )
    })
}

fn node_cells<'a>(nodes: u8, cells: impl Iterator<Item = &'a Cell>) -> anyhow::Result<Vec<String>> {
    let (mut reusable, mut failures) = (None, Vec::new());
    for cell in cells {
        let mut fixture = reusable.take().map_or_else(|| stopped_fixture(nodes, 1), Ok)?;
        let intact = Files::read(fixture.node());
        let outcome = node_cell(&mut fixture, &intact, cell)
            .unwrap_or_else(|error| Outcome::Wrong(format!("{error:#}")));
        failures.extend(report(&fixture, &cell.name(), &outcome));
        if !fixture.is_replicated() {
            fixture.cluster.node(1)?.kill();
            intact.restore(fixture.node());
            reusable = Some(fixture);
        } else if !matches!(outcome, Outcome::Wrong(_)) {
            fixture.stop()?;
            // Before reusing the cluster, delete the copies of damaged files that the broker keeps for diagnosis.
            fixture.node().metadata.remove("__cluster_metadata-0/damaged-*")?;
            reusable = Some(fixture);
        }
    }
    Ok(failures)
}

fn node_cell(fixture: &mut Fixture, intact: &Files, cell: &Cell) -> anyhow::Result<Outcome> {
    let path =
        node_kinds(fixture.node()).remove(&cell.kind).context("the file is gone since an earlier cell")?;
    if !fixture.damage(&path, cell.damage)? {
        return Ok(Outcome::Unchanged);
    }

    let logged = fixture.node().log().len();
    let refusal = restart::start(fixture)?;
    if let Some(output) = &refusal {
        ensure!(
            output.contains(file_name(&path)),
            "the node exits without naming the file: {}",
            tail(output, 3)
        );
        fs::write(&path, &intact.0[&path])?;
        if let Some(output) = restart::start(fixture)? {
            bail!("the node does not start with the file restored: {}", tail(&output, 3));
        }
    }

    let problems = restart::check(fixture, intact, std::slice::from_ref(&path), logged)?;
    // Restore a deleted `meta.properties`: the node may run without it, but later test cases need it.
    if cell.kind.ends_with("meta.properties") && !path.exists() {
        fs::write(&path, &intact.0[&path])?;
    }

    let is_explicit = problems.values().all(|outcome| matches!(outcome, Outcome::Error(_)));
    Ok(match refusal {
        None if problems.is_empty() => Outcome::Served,
        Some(_) if problems.is_empty() => Outcome::Refused,
        None if is_explicit => Outcome::Error(format!("{problems:?}")),
        _ => Outcome::Wrong(format!("{problems:?}")),
    })
}
