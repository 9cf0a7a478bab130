#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("checkpoints", fuzz::checkpoints::seeds()), |input: &[u8]| fuzz::checkpoints::run(input));
