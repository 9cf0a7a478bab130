#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("key_stores", fuzz::key_stores::seeds()), |input: &[u8]| fuzz::key_stores::run(input));
