#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| ovn_syntax_fuzz::check_match(text));
