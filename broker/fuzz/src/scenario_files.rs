//! Fuzzes scenario files. This module is not in the library, which the broker's tests include, because it needs the
//! runner. The runner's tests include it instead.

use system_tests::testbed::TestBed;

/// The fixtures of each version of the format, which have every step and condition.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        include_str!("../../../system-tests/tests/fixtures/every-step.toml"),
        include_str!("../../../system-tests/tests/fixtures/every-step-2.toml"),
        include_str!("../../../system-tests/tests/fixtures/every-step-3.toml"),
        include_str!("../../../system-tests/tests/fixtures/conditions.toml"),
        include_str!("../../../system-tests/tests/fixtures/operator.toml"),
    ];
    seeds.map(Vec::from).into()
}

/// Checks that an error names its line.
pub(crate) fn run(input: &[u8]) {
    if let Err(error) = TestBed::new(&String::from_utf8_lossy(input)) {
        assert!(error.to_string().starts_with("test, line "), "{error}");
    }
}
