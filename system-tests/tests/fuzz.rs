//! Runs the fuzz target for scenario files with seeded mutations.

#[path = "../../broker/fuzz/src/mutations.rs"]
mod mutations;
#[path = "../../broker/fuzz/src/scenario_files.rs"]
mod scenario_files;

use system_tests::testbed::TestBed;

#[test]
fn scenario_files() {
    let seeds = scenario_files::seeds();
    for seed in &seeds {
        TestBed::new(str::from_utf8(seed).unwrap()).unwrap();
    }
    mutations::fuzz(&seeds, scenario_files::run, 1000);
}
