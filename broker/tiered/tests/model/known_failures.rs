//! The faults in `ci/known-failures.txt` that the model meets, and that are not fixed yet.

use std::sync::LazyLock;

pub(crate) const PATH: &str = "ci/known-failures.txt";

/// Producers in one log directory use up the reserve of another on the same filesystem.
pub(crate) const NEIGHBOR_TAKES_RESERVE: &str = "neighbor-takes-reserve";

/// Whether this test has a line for the fault.
pub(crate) fn is_listed(fault: &str) -> bool {
    static CONTENT: LazyLock<String> = LazyLock::new(|| {
        let path = format!("{}/../../{PATH}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(&path).expect("the list of known failures is readable")
    });
    CONTENT.lines().any(|line| line.split_whitespace().take(2).eq(["model", fault]))
}
