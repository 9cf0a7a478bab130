#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("certificates", fuzz::certificates::seeds()), |input: &[u8]| fuzz::certificates::run(input));
