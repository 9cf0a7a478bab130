//! Makes a failing plan short enough to read.

use super::plan::Plan;

/// Minimizes a failing plan by removing ever smaller chunks of events for as long as it still fails.
pub(super) fn shrink(mut plan: Plan, fails: impl Fn(&Plan) -> bool) -> Plan {
    let mut run_length = plan.events.len().div_ceil(2).max(1);
    loop {
        let length_before = plan.events.len();
        let mut end = length_before;
        while end > 0 {
            let start = end.saturating_sub(run_length);
            let mut shorter = plan.clone();
            shorter.events.drain(start..end);
            if fails(&shorter) {
                plan = shorter;
            }
            end = start;
        }
        if run_length == 1 && plan.events.len() == length_before {
            return plan;
        }
        run_length = run_length.div_ceil(2);
    }
}

#[test]
fn only_the_events_that_matter_remain() {
    use super::plan::Event::{DeleteGroup, Wait};

    let mut plan = super::generate::plan(0);
    plan.events = (0..100).map(|at| if at % 40 == 7 { DeleteGroup } else { Wait(at) }).collect();
    let deletes_twice =
        |plan: &Plan| plan.events.iter().filter(|event| matches!(event, DeleteGroup)).count() >= 2;
    assert!(matches!(shrink(plan, deletes_twice).events[..], [DeleteGroup, DeleteGroup]));
}
