//! Counts how often each operation took effect, and in which replica states.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::sequence::{Operation, operation_names};

/// A replica state that lasts for several operations, such as a paused compaction. Coverage is counted per state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Circumstance {
    Move,
    Compaction,
    Upload,
    Repair,
    Damaged,
    Saturated,
    Offloaded,
}

const CIRCUMSTANCES: [Circumstance; 7] = {
    use Circumstance::*;
    [Move, Compaction, Upload, Repair, Damaged, Saturated, Offloaded]
};
const RAREST_PAIRS: usize = 8;

#[derive(Debug, Default)]
struct Counts {
    drawn: usize,
    effective: usize,
    /// How often the operation took effect in each `Circumstance`.
    during: [usize; CIRCUMSTANCES.len()],
}

#[derive(Debug, Default)]
pub(crate) struct Coverage {
    /// Whether each step is printed.
    is_tracing: bool,
    counts: BTreeMap<String, Counts>,
    /// For each pair of operations, the number of sequences in which both took effect.
    pairs: BTreeMap<(String, String), usize>,
    /// The operations that have taken effect in the current sequence.
    effective: BTreeSet<String>,
}

impl Coverage {
    pub(crate) fn tracing() -> Self {
        Self { is_tracing: true, ..Self::default() }
    }

    pub(crate) fn trace(&self, step: &dyn fmt::Debug, state: impl FnOnce() -> String) {
        if self.is_tracing {
            println!("{step:?}\n        {}", state());
        }
    }

    pub(crate) fn begin_sequence(&mut self) {
        self.effective.clear();
    }

    pub(crate) fn record(&mut self, operation: &Operation, took_effect: bool, met: &[Circumstance]) {
        let name = operation.name();
        let counts = self.counts.entry(name.clone()).or_default();
        counts.drawn += 1;
        if !took_effect {
            return;
        }
        counts.effective += 1;
        for (count, circumstance) in counts.during.iter_mut().zip(CIRCUMSTANCES) {
            *count += usize::from(met.contains(&circumstance));
        }

        if !self.effective.contains(&name) {
            for other in &self.effective {
                *self.pairs.entry((other.min(&name).clone(), other.max(&name).clone())).or_default() += 1;
            }
            self.effective.insert(name);
        }
    }

    /// Lists the coverage gaps: operations that never took effect, and replica states (`Circumstance`) during which
    /// no operation took effect.
    pub(crate) fn gaps(&self) -> Vec<String> {
        let is_unused = |name: &String| self.counts.get(name).is_none_or(|counts| counts.effective == 0);
        let is_unmet = |index: &usize| self.counts.values().all(|counts| counts.during[*index] == 0);
        let unmet = (0..CIRCUMSTANCES.len()).filter(is_unmet).map(|it| format!("{:?}", CIRCUMSTANCES[it]));
        operation_names().into_iter().filter(is_unused).chain(unmet).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:20}{:>9}{:>10}  during:", "operation", "drawn", "effective")?;
        CIRCUMSTANCES.iter().try_for_each(|it| write!(f, "{:>11}", format!("{it:?}")))?;
        for (name, Counts { drawn, effective, during }) in &self.counts {
            write!(f, "\n{name:20}{drawn:>9}{effective:>10}         ")?;
            during.iter().try_for_each(|count| write!(f, "{count:>11}"))?;
        }

        let names = operation_names();
        let mut pairs = Vec::new();
        for first in &names {
            for second in names.iter().filter(|second| first < *second) {
                let count = self.pairs.get(&(first.clone(), second.clone())).copied().unwrap_or(0);
                pairs.push((count, first, second));
            }
        }
        pairs.sort();
        let met = pairs.iter().filter(|(count, ..)| *count > 0).count();
        write!(f, "\n{met} of {} pairs of operations took effect in one sequence. The rarest:", pairs.len())?;
        let mut rarest = pairs.iter().take(RAREST_PAIRS);
        rarest.try_for_each(|(count, first, second)| write!(f, "\n{count:>9}  {first} and {second}"))
    }
}
