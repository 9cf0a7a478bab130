#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("batches", fuzz::batches::seeds()), |input: &[u8]| fuzz::batches::run(input));
