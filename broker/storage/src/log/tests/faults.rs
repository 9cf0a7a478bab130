//! Injects each kind of error into each system call of a sequence of log operations, one at a time.

use proptest::prelude::*;
use rustix::io::Errno;

use super::model::{Model, Step, step};
use crate::log::io::fault::{self, Fault};

/// A sequence that covers every operation.
fn steps() -> Vec<Step> {
    let append = Step::Append { records: 2 };
    let [write, other] = [0, 1].map(|producer| Step::Write { producer });
    let end = |producer, committed| Step::End { producer, committed };
    let mut steps = vec![append.clone(), write.clone(), other.clone(), end(0, false), Step::Acknowledge];
    steps.extend([
        Step::Reopen { clean: true },
        append.clone(),
        write,
        Step::Roll,
        append.clone(),
        Step::Flush,
    ]);
    steps.extend([append.clone(), append.clone(), Step::Truncate { back: 3 }, append.clone(), end(1, true)]);
    steps.extend([
        Step::Reopen { clean: false },
        Step::Replicate { gap: 1 },
        end(0, false),
        Step::Acknowledge,
    ]);
    steps.extend([Step::Reclaim { delete_first: false }, append.clone(), Step::DeleteRecords { part: 1.0 }]);
    steps.extend([append.clone(), Step::Acknowledge, Step::DeleteRecords { part: 1.0 }]);
    steps.extend([Step::Reclaim { delete_first: true }, append.clone(), other, Step::Reopen { clean: true }]);
    steps.push(append);
    steps
}

fn run(steps: &[Step], fail_at: u64, fault: Fault) -> u64 {
    let mut model = Model::new();
    fault::inject(fail_at, fault);
    for step in steps {
        let taken = model.take(step);
        let lost = model.log.as_ref().is_none_or(|log| log.poisoned.is_some());
        if fault == Fault::Full {
            assert!(!lost, "call {fail_at}: a full disk is no reason to give up, {step:?}: {taken:?}");
            let reclamation = matches!(step, Step::Reclaim { delete_first: true } | Step::Truncate { .. });
            assert!(
                taken.is_ok() || !reclamation,
                "call {fail_at}: relief needs no space, {step:?}: {taken:?}"
            );
        } else if lost {
            fault::clear();
            model.recover();
        }
    }
    let calls = fault::clear();
    model.check();
    model.take(&Step::Reopen { clean: false }).unwrap();
    model.check();
    model.take(&Step::Append { records: 1 }).unwrap();
    model.check();
    calls
}

fn sweep(fault: Fault) {
    let calls = run(&steps(), u64::MAX, fault);
    assert!(calls > 200, "{calls}");
    for fail_at in 0..calls {
        run(&steps(), fail_at, fault);
    }
}

#[test]
fn nothing_is_lost_when_the_disk_fills_at_any_call() {
    sweep(Fault::Full);
}

#[test]
fn nothing_is_lost_when_any_call_finds_no_space_once() {
    sweep(Fault::Once(Errno::NOSPC));
}

#[test]
fn nothing_is_lost_when_any_call_fails_once() {
    sweep(Fault::Once(Errno::IO));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn nothing_is_lost_in_any_order(
        steps in proptest::collection::vec(step(), 1..40),
        fail_at in 0_u64..600,
        fault in prop_oneof![Just(Fault::Full), Just(Fault::Once(Errno::NOSPC)), Just(Fault::Once(Errno::IO))],
    ) {
        run(&steps, fail_at, fault);
    }
}
