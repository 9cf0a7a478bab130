#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("patterns", fuzz::patterns::seeds()), |input: &[u8]| fuzz::patterns::run(input));
