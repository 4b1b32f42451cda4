#![no_main]
//! See `anabranch_fuzz::ordering`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| anabranch_fuzz::ordering::run(data));
