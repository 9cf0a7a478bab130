#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("snapshots", fuzz::snapshots::seeds()), |input: &[u8]| fuzz::snapshots::run(input));
