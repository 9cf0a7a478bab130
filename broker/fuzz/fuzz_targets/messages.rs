#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("messages", fuzz::messages::seeds()), |input: &[u8]| fuzz::messages::run(input));
