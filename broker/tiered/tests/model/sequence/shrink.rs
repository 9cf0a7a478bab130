//! Reduces a failing sequence to one from which no operation can be removed.

use super::{Sequence, Setup};

/// Shrinks `sequence`, and returns the smallest version found for which `fails` still returns true.
pub(crate) fn shrink(mut sequence: Sequence, mut fails: impl FnMut(&Sequence) -> bool) -> Sequence {
    let mut chunk = sequence.operations.len().div_ceil(4).max(1);
    loop {
        let length = sequence.operations.len();
        remove_chunks(&mut sequence, chunk, &mut fails);
        remove_replica(&mut sequence, &mut fails);
        if chunk == 1 && sequence.operations.len() == length {
            return sequence;
        }
        chunk = chunk.div_ceil(2);
    }
}

/// Tries removing `chunk` operations at a time, from the end, because later operations depend on earlier ones.
fn remove_chunks(sequence: &mut Sequence, chunk: usize, fails: &mut impl FnMut(&Sequence) -> bool) {
    let mut end = sequence.operations.len();
    while end > 0 {
        let start = end.saturating_sub(chunk);
        let mut candidate = sequence.clone();
        candidate.operations.drain(start..end);
        if fails(&candidate) {
            *sequence = candidate;
        }
        end = start;
    }
}

fn remove_replica(sequence: &mut Sequence, fails: &mut impl FnMut(&Sequence) -> bool) {
    let setup = Setup { replicas: sequence.setup.replicas - 1, ..sequence.setup };
    let candidate = Sequence { setup, ..sequence.clone() };
    if setup.replicas > 0 && fails(&candidate) {
        *sequence = candidate;
    }
}

#[test]
fn only_the_operations_that_cause_a_failure_remain() {
    let has = |sequence: &Sequence, name| sequence.operations.iter().any(|it| it.name() == name);
    let fails = |sequence: &Sequence| has(sequence, "Produce") && has(sequence, "Fetch");
    let sequence = (0..).map(super::generate).find(|it| it.setup.replicas == 3 && fails(it)).unwrap();

    let shrunk = shrink(sequence, fails);
    assert!(fails(&shrunk));
    assert_eq!((shrunk.operations.len(), shrunk.setup.replicas), (2, 1));
}
