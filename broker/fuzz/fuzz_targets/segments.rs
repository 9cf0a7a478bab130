#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("segments", fuzz::segments::seeds()), |input: &[u8]| fuzz::segments::run(input));
