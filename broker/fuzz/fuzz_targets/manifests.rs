#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("manifests", fuzz::manifests::seeds()), |input: &[u8]| fuzz::manifests::run(input));
