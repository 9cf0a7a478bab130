#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("produce", fuzz::produce::seeds()), |input: &[u8]| fuzz::produce::run(input));
