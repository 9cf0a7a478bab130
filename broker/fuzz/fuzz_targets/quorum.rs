#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("quorum", fuzz::quorum::seeds()), |input: &[u8]| fuzz::quorum::run(input));
