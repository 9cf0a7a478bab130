//! The list of known failures, and the selection of seeds and faults.

use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::ValueEnum as _;

use super::{Draw, Feature, OwnScenario, schedule};
use crate::plan::{Plan, read_text};

/// An entry in the known failures file: `soak SEED:FEATURE+FEATURE DESCRIPTION`. Either the seed or the features
/// may be omitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KnownFailure {
    /// The entry's `SEED:FEATURE+FEATURE` field.
    pub(crate) name: String,
    /// A seed that reproduces the failure.
    pub(crate) seed: Option<u64>,
    /// The combination of features that triggers the failure.
    pub(crate) features: Vec<Feature>,
}

impl KnownFailure {
    /// Reads the known failures file, ignoring lines that do not start with `soak`.
    pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Self>> {
        Self::parse_list(&read_text(path)?).with_context(|| path.display().to_string())
    }

    fn parse_list(text: &str) -> anyhow::Result<Vec<Self>> {
        let own = (1..).zip(text.lines()).filter(|(_, line)| line.split_whitespace().next() == Some("soak"));
        own.map(|(number, line)| Self::parse(line).with_context(|| format!("line {number}"))).collect()
    }

    fn parse(line: &str) -> anyhow::Result<Self> {
        let [_, name, _, ..] = *Vec::from_iter(line.split_whitespace()) else {
            bail!("it needs a seed or features, and a description");
        };
        let (seed, features) = match name.split_once(':') {
            Some((seed, features)) => {
                (Some(seed.parse().with_context(|| format!("{seed:?} is no seed"))?), features)
            }
            None => name.parse().map_or((None, name), |seed| (Some(seed), "")),
        };
        let feature = |name| Feature::from_str(name, false).map_err(|_| anyhow!("{name:?} is no feature"));
        let features = features.split_terminator('+').map(feature).collect::<anyhow::Result<Vec<_>>>()?;
        if let Some(seed) = seed {
            let drawn = Draw::new(seed, super::EVENTS).features();
            ensure!(features.iter().all(|it| drawn.contains(it)), "seed {seed} does not draw these features");
        }
        Ok(Self { name: name.into(), seed, features })
    }

    /// Returns a filter for reproducing this failure: runs must have all its features, and no other faults.
    pub(crate) fn selection(&self) -> Selection {
        let faults = self.features.iter().copied().filter(|feature| feature.is_fault());
        Selection { with: self.features.clone(), only: faults.collect(), ..Selection::default() }
    }
}

/// A filter on seeds and fault events. It never changes the cluster that a seed generates.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    pub(crate) with: Vec<Feature>,
    pub(crate) without: Vec<Feature>,
    /// The fault kinds to keep. If empty, all are kept.
    pub(crate) only: Vec<Feature>,
    pub(crate) known: Vec<KnownFailure>,
    /// The scenario that gets the faults, in place of a random cluster.
    pub(crate) own: Option<OwnScenario>,
}

impl Selection {
    /// The plan that runs a draw of this selection.
    pub(crate) fn plan(&self, name: &str, draw: &Draw) -> Plan {
        schedule(name, draw, self.own.as_ref())
    }

    /// Generates the cluster and events for `seed`, or returns `None` if the filter rejects the seed.
    pub(crate) fn draw(&self, seed: u64, events: usize) -> Option<Draw> {
        let is_wanted =
            |fault| !self.without.contains(&fault) && (self.only.is_empty() || self.only.contains(&fault));
        let mut draw = match &self.own {
            Some(own) => Draw::for_own(own, seed, events, is_wanted),
            None => Draw::new(seed, events),
        };
        if self.own.is_some() && events > 0 && draw.events.is_empty() {
            return None;
        }
        draw.retain(is_wanted);
        for known in &self.known {
            let drawn = draw.features();
            let applies = match known.features.as_slice() {
                [] => known.seed == Some(seed),
                features => features.iter().all(|feature| drawn.contains(feature)),
            };
            if applies {
                let last_fault = *known.features.iter().rfind(|feature| feature.is_fault())?;
                draw.retain(|fault| fault != last_fault);
            }
        }
        let drawn = draw.features();
        let is_wanted = self.with.iter().all(|feature| drawn.contains(feature))
            && !self.without.iter().any(|feature| drawn.contains(feature));
        is_wanted.then_some(draw)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::EVENTS;

    #[test]
    fn the_projects_list_matches_what_its_seeds_draw() {
        let known = KnownFailure::parse_list(include_str!("../../../ci/known-failures.txt")).unwrap();
        for entry in known {
            assert!((0..10_000).any(|seed| entry.selection().draw(seed, EVENTS).is_some()), "{}", entry.name);
        }
    }

    #[test]
    fn a_known_combination_loses_its_last_fault_and_a_known_seed_is_skipped() {
        let text = "# soak 1 no\nmodel 2 Another's.\nsoak 3 Fails.\n\nsoak tiering+pause+crash Fails too.";
        let selection = Selection { known: KnownFailure::parse_list(text).unwrap(), ..Selection::default() };
        let mut changed = 0;
        for seed in 0..1_000 {
            let mut expected = Draw::new(seed, EVENTS);
            if expected.features().is_superset(&[Feature::Tiering, Feature::Pause, Feature::Crash].into()) {
                expected.retain(|fault| fault != Feature::Crash);
                changed += 1;
            }
            assert_eq!(selection.draw(seed, EVENTS), (seed != 3).then_some(expected));
        }
        assert!(changed > 0);
    }

    #[test]
    fn an_invalid_line_is_named() {
        for (line, cause) in [
            ("soak 7", "a description"),
            ("soak crash+fire Burns.", "\"fire\" is no feature"),
            ("soak x:crash Fails.", "\"x\" is no seed"),
            ("soak 7:one-node+two-nodes Fails.", "does not draw"),
        ] {
            let error = format!("{:#}", KnownFailure::parse_list(&format!("\n{line}")).unwrap_err());
            assert!(error.starts_with("line 2: ") && error.contains(cause), "{error}");
        }
    }
}
