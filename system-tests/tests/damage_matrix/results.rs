//! Selects the test cases (combinations of file kind and damage) and collects their outcomes.

use std::fs;
use std::path::Path;

use super::Outcome;
use super::damage::Damage;
use super::files::Kinds;
use super::fixture::Fixture;

/// The environment variable that selects test cases, as a comma-separated list of substrings of their names.
const FILTER: &str = "DAMAGE_CELLS";

pub(crate) struct Cell {
    pub(crate) kind: String,
    pub(crate) damage: Damage,
}

impl Cell {
    pub(crate) fn selected(kinds: &Kinds) -> Vec<Self> {
        let filter = std::env::var(FILTER).unwrap_or_default();
        let cells =
            kinds.keys().flat_map(|kind| Damage::ALL.map(|damage| Self { kind: kind.clone(), damage }));
        let cells: Vec<_> =
            cells.filter(|cell| filter.split(',').any(|part| cell.name().contains(part))).collect();
        assert!(
            !cells.is_empty(),
            "{FILTER}={filter} matches no cell of this test; its files are {:?}",
            kinds.keys()
        );
        cells
    }

    /// Every kind of file once, with the kinds of damage in turn.
    pub(crate) fn diagonal(kinds: &Kinds) -> Vec<Self> {
        let cells = kinds.keys().zip(Damage::ALL.into_iter().cycle());
        cells.map(|(kind, damage)| Self { kind: kind.clone(), damage }).collect()
    }

    /// Every kind of damage once, on kinds of file that are spread over the list.
    pub(crate) fn each_damage_once(kinds: &Kinds) -> Vec<Self> {
        let spread = kinds.keys().cycle().step_by((kinds.len() / Damage::ALL.len()).max(1));
        spread.zip(Damage::ALL).map(|(kind, damage)| Self { kind: kind.clone(), damage }).collect()
    }

    pub(crate) fn name(&self) -> String {
        format!("{}:{}", self.kind, self.damage.name())
    }

    /// Whether the file can be rebuilt from the segments, in which case the broker must serve every record despite
    /// the damage.
    pub(crate) fn is_derived(&self) -> bool {
        ["index", ".snapshot", "leader-epoch-checkpoint"].iter().any(|suffix| self.kind.ends_with(suffix))
    }
}

/// Prints an outcome. For a failure, saves the output of node 1 and returns the line for the summary.
pub(crate) fn report(fixture: &Fixture, cell: &str, outcome: &Outcome) -> Option<String> {
    eprintln!("{cell:60} {outcome:?}");
    let Outcome::Wrong(reason) = outcome else { return None };
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("damage-matrix");
    let log = directory.join(format!("{}.log", fixture.node().address.ip()));
    fs::create_dir_all(&directory).unwrap();
    fs::copy(fixture.node().log_path(), &log).unwrap();
    Some(format!("{cell}: {reason} (see {})", log.display()))
}

pub(crate) fn conclude(mut failures: Vec<String>) -> anyhow::Result<()> {
    failures.sort();
    anyhow::ensure!(failures.is_empty(), "{} cells fail:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}
