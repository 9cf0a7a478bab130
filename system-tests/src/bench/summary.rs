//! Renders the saved results of several benchmark runs as one Markdown table.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::Figure;
use super::figure::distinct;

/// One benchmark result, as saved in the JSON output.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Stored {
    pub(super) target: String,
    pub(super) name: String,
    /// The median over all rounds, or `None` if nothing was measured.
    median: Option<f64>,
    lowest: Option<f64>,
    highest: Option<f64>,
    /// The number of nodes in the cluster. `None` for benchmarks with a fixed cluster size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    nodes: Option<u8>,
}

impl Stored {
    pub(crate) fn new(figure: &Figure, nodes: Option<u8>) -> Self {
        let [median, lowest, highest] = [figure.median, figure.lowest, figure.highest].map(Some);
        Self { target: figure.target.clone(), name: figure.name.to_owned(), median, lowest, highest, nodes }
    }
}

/// Looks up benchmark results by metric name, cluster size and broker implementation.
pub(super) struct Comparison<'a> {
    figures: &'a [Stored],
    pub(super) names: Vec<&'a str>,
    pub(super) sizes: BTreeSet<Option<u8>>,
    /// The broker implementation that is compared with each of `others`.
    pub(super) first: &'a str,
    pub(super) others: Vec<&'a str>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(figures: &'a [Stored]) -> Self {
        let mut targets = distinct(figures.iter().map(|figure| figure.target.as_str())).into_iter();
        Self {
            figures,
            names: distinct(figures.iter().map(|figure| figure.name.as_str())),
            sizes: figures.iter().map(|figure| figure.nodes).collect(),
            first: targets.next().unwrap_or_default(),
            others: targets.collect(),
        }
    }

    /// Returns each run's medians of the metric `name` for `self.first` and `other`, in the order of their ratios.
    fn runs(&self, name: &str, nodes: Option<u8>, other: &str) -> Vec<(f64, f64)> {
        let medians = |target| {
            let figures =
                self.figures.iter().filter(|it| it.name == name && it.nodes == nodes && it.target == target);
            Vec::from_iter(figures.map(|figure| figure.median))
        };
        let pairs = medians(self.first).into_iter().zip(medians(other));
        let mut runs = Vec::from_iter(pairs.filter_map(|(own, other)| own.zip(other)));
        runs.sort_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)));
        runs
    }

    /// Returns the pair of the run with the median ratio.
    pub(super) fn pair(&self, name: &str, nodes: Option<u8>, other: &str) -> Option<(f64, f64)> {
        let runs = self.runs(name, nodes, other);
        runs.get(runs.len() / 2).copied()
    }

    /// Returns the two figures and their ratio, with the range of the ratios if there are several runs.
    fn cells(&self, name: &str, nodes: Option<u8>, other: &str) -> Option<[String; 3]> {
        let ratio = |(own, other): (f64, f64)| rounded(own / other);
        let pair = self.pair(name, nodes, other)?;
        let range = match self.runs(name, nodes, other)[..] {
            [lowest, .., highest] => format!(" ({} to {})", ratio(lowest), ratio(highest)),
            _ => String::new(),
        };
        Some([rounded(pair.0), rounded(pair.1), ratio(pair) + &range])
    }
}

pub(super) fn size_label(nodes: Option<u8>) -> String {
    nodes.map_or_else(String::new, |nodes| format!("{nodes} node{}", if nodes == 1 { "" } else { "s" }))
}

/// The display name of a result. Adds the `librdkafka:` prefix to librdkafka results, whose JSON names lack it.
pub(super) fn label(name: &str) -> String {
    let is_librdkafka =
        ["produced", "consumed", "broker CPU s per"].iter().any(|start| name.starts_with(start));
    if is_librdkafka { format!("librdkafka: {name}") } else { name.to_owned() }
}

/// Formats a value with about three significant digits.
pub(super) fn rounded(value: f64) -> String {
    let decimals =
        [(100.0, 0), (10.0, 1), (0.1, 2)].iter().find(|(from, _)| value >= *from).map_or(3, |it| it.1);
    format!("{value:.decimals$}")
}

/// Formats the results as a Markdown table, with one row for each metric and pair of compared brokers, and three
/// columns per cluster size.
pub(crate) fn markdown(figures: &[Stored]) -> String {
    let comparison = Comparison::new(figures);
    let second = comparison.others.first().copied().unwrap_or_default();

    let mut text = "| median |".to_owned();
    for nodes in &comparison.sizes {
        let _ = write!(text, " {} {} | {second} | ratio |", size_label(*nodes), comparison.first);
    }
    let _ = writeln!(text, "\n|---|{}", "---:|".repeat(3 * comparison.sizes.len()));

    for name in &comparison.names {
        for other in &comparison.others {
            let sizes =
                Vec::from_iter(comparison.sizes.iter().map(|nodes| comparison.cells(name, *nodes, other)));
            if sizes.iter().all(Option::is_none) {
                continue;
            }
            let baseline = other.trim_start_matches("a ");
            let against = if *other == second { String::new() } else { format!(" (against the {baseline})") };
            let cells = sizes.into_iter().flat_map(Option::unwrap_or_default);
            let _ = writeln!(text, "| {}{against} | {} |", label(name), Vec::from_iter(cells).join(" | "));
        }
    }
    text
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::bench) fn stored(target: &str, name: &'static str, median: f64, nodes: u8) -> Stored {
        Stored::new(&Figure { target: target.into(), name, median, lowest: 0.0, highest: 0.0 }, Some(nodes))
    }

    #[test]
    fn repeated_runs_give_their_median_and_range() {
        let figures = [("a", 8.0), ("b", 2.0), ("a", 3.0), ("b", 3.0), ("a", 4.0), ("b", 2.0)];
        let table = markdown(&figures.map(|(target, median)| stored(target, "x", median, 1)));
        assert_eq!(table.lines().nth(2), Some("| x | 4.00 | 2.00 | 2.00 (1.00 to 4.00) |"));
    }

    #[test]
    fn runs_stand_side_by_side_with_their_ratios() {
        let figures = [("a", 300.0, 1), ("b", 12.0, 1), ("floor", 600.0, 1), ("a", 1.0, 3), ("b", 2.0, 3)];
        let table = markdown(&figures.map(|(target, median, nodes)| stored(target, "x", median, nodes)));
        let expected = [
            "| x | 300 | 12.0 | 25.0 | 1.00 | 2.00 | 0.50 |",
            "| x (against the floor) | 300 | 600 | 0.50 |  |  |  |",
        ];
        assert_eq!(Vec::from_iter(table.lines().skip(2)), expected);
    }
}
