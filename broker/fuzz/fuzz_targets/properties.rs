#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("properties", fuzz::properties::seeds()), |input: &[u8]| fuzz::properties::run(input));
