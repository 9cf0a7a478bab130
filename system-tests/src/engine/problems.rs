//! Summarizes a list of problems as a short error message.

use crate::wait::Probe;

const NAMED: usize = 3;

/// Formats the first few problems, one per line, followed by a count of the rest. `None` if there are no problems.
pub(super) fn listed(mut problems: impl Iterator<Item = String>) -> Option<String> {
    let mut lines: Vec<_> = problems.by_ref().take(NAMED).collect();
    match problems.count() {
        0 => {}
        more => lines.push(format!("and {more} more")),
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Returns `Ready` if `problems` is empty, and otherwise `NotYet` with a summary of the problems.
pub(crate) fn none_of(problems: impl Iterator<Item = String>) -> Probe<()> {
    listed(problems).map_or(Probe::Ready(()), Probe::NotYet)
}
