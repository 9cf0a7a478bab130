#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::write_corpus("fault_files", fuzz::fault_files::seeds()), |input: &[u8]| fuzz::fault_files::run(input));
