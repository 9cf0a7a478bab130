#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("sasl", fuzz::sasl::seeds()), |input: &[u8]| fuzz::sasl::run(input));
