#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("indexes", fuzz::indexes::seeds()), |input: &[u8]| fuzz::indexes::run(input));
