//! Benchmark results and their table.

use std::fmt::Write as _;

use serde::Serialize;

/// One metric of one broker, summarized over all rounds.
#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    /// The broker.
    pub target: String,
    /// The name of the measurement.
    pub name: &'static str,
    /// The median of all rounds.
    pub median: f64,
    /// The minimum of all rounds.
    pub lowest: f64,
    /// The maximum of all rounds.
    pub highest: f64,
}

/// The samples of each target and measurement, in order of first appearance.
#[derive(Debug, Default)]
pub(super) struct Samples(Vec<(String, &'static str, Vec<f64>)>);

impl Samples {
    pub(super) fn add(&mut self, target: &str, name: &'static str, value: f64) {
        match self.0.iter_mut().find(|sample| sample.0 == target && sample.1 == name) {
            Some((_, _, values)) => values.push(value),
            None => self.0.push((target.to_owned(), name, vec![value])),
        }
    }

    pub(super) fn into_figures(self) -> Vec<Figure> {
        self.0.into_iter().map(|(target, name, values)| figure(target, name, values)).collect()
    }
}

fn figure(target: String, name: &'static str, mut values: Vec<f64>) -> Figure {
    values.sort_by(f64::total_cmp);
    let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
    Figure {
        target,
        name,
        median: at(values.len() / 2),
        lowest: at(0),
        highest: at(values.len().saturating_sub(1)),
    }
}

/// The measurement names, in order of first appearance.
pub(super) fn names(figures: &[Figure]) -> Vec<&'static str> {
    distinct(figures.iter().map(|figure| figure.name))
}

pub(super) fn distinct<'a>(all: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut found = Vec::new();
    for name in all {
        if !found.contains(&name) {
            found.push(name);
        }
    }
    found
}

/// Formats the figures with a column for each target, showing the median and the range.
#[must_use]
pub fn table(figures: &[Figure]) -> String {
    let targets = distinct(figures.iter().map(|figure| figure.target.as_str()));
    let mut text = format!("{:56}", "median (lowest to highest)");
    for target in &targets {
        let _ = write!(text, "{target:36}");
    }
    for name in names(figures) {
        let _ = write!(text, "\n{name:56}");
        for target in &targets {
            let figure = figures.iter().find(|figure| figure.name == name && figure.target == *target);
            let cell = figure.map_or_else(String::new, |figure| {
                format!("{:.2} ({:.2} to {:.2})", figure.median, figure.lowest, figure.highest)
            });
            let _ = write!(text, "{cell:36}");
        }
    }
    text
}
