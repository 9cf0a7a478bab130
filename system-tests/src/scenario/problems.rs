//! Lists of problems as short messages.

use crate::wait::Probe;

const NAMED: usize = 3;

/// The first few problems, one on each line, and the number of the others. Nothing if there is no problem.
pub(super) fn listed(mut problems: impl Iterator<Item = String>) -> Option<String> {
    let mut lines: Vec<_> = problems.by_ref().take(NAMED).collect();
    match problems.count() {
        0 => {}
        more => lines.push(format!("and {more} more")),
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Ready if there is no problem.
pub(super) fn none_of(problems: impl Iterator<Item = String>) -> Probe<()> {
    listed(problems).map_or(Probe::Ready(()), Probe::NotYet)
}
