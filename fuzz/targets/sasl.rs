#![no_main]
//! See `anabranch_fuzz::sasl`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| anabranch_fuzz::sasl::run(data));
