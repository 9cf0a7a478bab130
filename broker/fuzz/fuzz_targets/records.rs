#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("records", fuzz::records::seeds()), |input: &[u8]| fuzz::records::run(input));
