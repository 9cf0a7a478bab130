//! Generates seeded random request sequences from the `generator` blocks in the test case files.

use anyhow::Context as _;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::expand::{Bindings, Expander};
use super::source::{BlockKind, Line};
use super::{Action, Library, Scope, Sequence, Step, mutate};

pub(super) const AREA: &str = "generated";

/// The number of weighted random picks made from each group of consecutive `WEIGHT: step` lines in a test case file's
/// `generator` block.
const DRAWS: usize = 20;
/// The fraction of randomly picked requests in which one field is replaced with a boundary value.
const MUTATION_RATE: f64 = 0.12;

impl Library {
    /// Generates the request sequence for `seed`. Consecutive seeds use the `generator` blocks round-robin.
    pub(crate) fn generate(&self, seed: u64) -> anyhow::Result<Sequence> {
        let generators: Vec<_> = self.all(BlockKind::Generator).collect();
        let generator = (seed as usize).checked_rem(generators.len()).and_then(|index| generators.get(index));
        let generator = generator.context("the case files have no generator")?;
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let lines: Vec<_> = generator.lines.iter().map(split_weight).collect();
        let mut steps = Vec::new();
        for run in lines.chunk_by(|(first, _), (second, _)| first.is_some() && second.is_some()) {
            match run {
                [(None, line)] => steps.extend(self.expand_randomly(line, &mut random)?),
                pool => {
                    for _ in 0..DRAWS {
                        steps.extend(self.draw(pool, &mut random)?);
                    }
                }
            }
        }
        Ok(Sequence { name: format!("{AREA}/{seed}"), scope: Scope::Shared, steps })
    }

    fn draw(
        &self,
        pool: &[(Option<u32>, Line)],
        random: &mut Xoshiro256PlusPlus,
    ) -> anyhow::Result<Vec<Step>> {
        let (_, line) = pool.choose_weighted(random, |(weight, _)| weight.unwrap_or_default())?;
        let mut steps = self.expand_randomly(line, random)?;
        for step in &mut steps {
            // Do not mutate a request that has an `until` condition, which it might then never meet.
            if let Action::Send(request) = &mut step.action
                && request.until.is_empty()
                && random.random_bool(MUTATION_RATE)
            {
                mutate::mutate(request, random);
            }
        }
        Ok(steps)
    }

    fn expand_randomly(&self, line: &Line, random: &mut Xoshiro256PlusPlus) -> anyhow::Result<Vec<Step>> {
        Expander { library: self, random: Some(random) }.steps(line, &Bindings::new())
    }
}

/// Splits `3: step` into the weight and the step.
fn split_weight(line: &Line) -> (Option<u32>, Line) {
    match line.text.split_once(": ").and_then(|(weight, text)| Some((weight.parse().ok()?, text))) {
        Some((weight, text)) => (Some(weight), Line { origin: line.origin.clone(), text: text.into() }),
        None => (None, line.clone()),
    }
}
