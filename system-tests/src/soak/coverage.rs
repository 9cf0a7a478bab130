//! Measures soak test coverage by counting how often each pair of features (cluster properties and fault kinds)
//! occurred in the same run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::LazyLock;

use super::{Draw, EVENTS, Feature};

/// The number of seeds sampled to find every feature pair that the generator can produce.
const SAMPLED_SEEDS: u64 = 4_000;
const NAME_WIDTH: usize = 20;

/// The number of runs in which each pair of features occurred, keyed with the greater feature first. The key `(f,
/// f)` counts all runs with feature `f`.
#[derive(Debug, Default)]
pub(crate) struct Coverage(BTreeMap<(Feature, Feature), u64>);

impl Coverage {
    pub(crate) fn add(&mut self, features: &BTreeSet<Feature>) {
        for row in features {
            for column in features.range(..=row) {
                *self.0.entry((*row, *column)).or_default() += 1;
            }
        }
    }

    /// A line with the number of runs of each feature.
    pub(crate) fn faults(&self) -> String {
        let counts = self.0.iter().filter(|((row, column), _)| row == column);
        let counts = Vec::from_iter(counts.map(|((fault, _), runs)| format!("{fault} {runs}")));
        if counts.is_empty() {
            return "no run had a fault".to_owned();
        }
        format!("runs with each fault: {}", counts.join(", "))
    }

    fn pairs(&self) -> usize {
        self.0.keys().filter(|(row, column)| row != column).count()
    }
}

/// The feature pairs that the generator can produce.
static POSSIBLE: LazyLock<Coverage> = LazyLock::new(|| {
    let mut possible = Coverage::default();
    (0..SAMPLED_SEEDS).for_each(|seed| possible.add(&Draw::new(seed, EVENTS).features()));
    possible
});

/// Formats the pair counts as a triangular table. Each row is a numbered feature, and the column headings refer to
/// those numbers.
impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (used, unused): (Vec<_>, Vec<_>) =
            Feature::all().partition(|it| self.0.contains_key(&(*it, *it)));
        let width = self.0.values().max().map_or(0, |most| most.to_string().len()).max(2) + 1;
        writeln!(f, "runs in which two features met (a dot: they exclude each other):")?;
        for (number, row) in (1..).zip(&used) {
            write!(f, "{number:2} {row:NAME_WIDTH$}")?;
            for column in used.iter().take(number) {
                match self.0.get(&(*row, *column)) {
                    Some(count) => write!(f, "{count:width$}")?,
                    None if POSSIBLE.0.contains_key(&(*row, *column)) => write!(f, "{:width$}", 0)?,
                    None => write!(f, "{:>width$}", ".")?,
                }
            }
            writeln!(f)?;
        }
        write!(f, "   {:NAME_WIDTH$}", "")?;
        (1..=used.len()).try_for_each(|number| write!(f, "{number:width$}"))?;

        // Random clusters have no applications, so their faults are not missing.
        let unused = Vec::from_iter(unused.into_iter().filter(|it| POSSIBLE.0.contains_key(&(*it, *it))));
        if !unused.is_empty() {
            let names: Vec<_> = unused.iter().map(Feature::to_string).collect();
            write!(f, "\nin no run: {}", names.join(", "))?;
        }
        write!(f, "\n{} of {} possible pairs met", self.pairs(), POSSIBLE.pairs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_separates_uncovered_from_impossible_pairs() {
        let mut coverage = Coverage::default();
        coverage.add(&[Feature::OneNode, Feature::Crash].into());
        coverage.add(&[Feature::OneNode, Feature::Crash].into());
        coverage.add(&[Feature::TwoNodes].into());
        let text = coverage.to_string();
        let rows = text.lines().skip(1).take(4).map(|row| Vec::from_iter(row.split_whitespace()).join(" "));
        assert_eq!(Vec::from_iter(rows), ["1 one-node 2", "2 two-nodes . 1", "3 crash 2 0 2", "1 2 3"]);
        assert!(text.contains("in no run: three-nodes, ") && text.contains("\n1 of "), "{text}");
    }
}
