#![no_main]

#[path = "../src/scenario_files.rs"]
mod scenario_files;

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("scenario_files", scenario_files::seeds()), |input: &[u8]| scenario_files::run(input));
