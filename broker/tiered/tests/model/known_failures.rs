//! The seeds in `ci/known-failures.txt`, which fail because of faults that are not fixed yet.

use std::collections::BTreeSet;

pub(crate) const PATH: &str = "ci/known-failures.txt";

/// The seeds of this test's lines. A line can have several, separated by commas.
pub(crate) fn seeds() -> BTreeSet<u64> {
    let path = format!("{}/../../{PATH}", env!("CARGO_MANIFEST_DIR"));
    let content = std::fs::read_to_string(&path).expect("the list of known failures is readable");
    let fields = content.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        fields.next().filter(|generator| *generator == "model").and(fields.next())
    });
    let seeds = fields.flat_map(|seeds| seeds.split(','));
    seeds.map(|seed| seed.parse().expect("a line of the model has seeds in its second field")).collect()
}
