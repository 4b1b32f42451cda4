//! Builds and runs the fuzz targets as `cargo fuzz --sanitizer none` does, without the minutes that installing it takes.
//!
//! That every file of the corpus passes is among the unit tests.

use std::fs;

use anyhow::Result;

use crate::step::{command, finish, root, rustc_print, target};

const TARGETS: [&str; 7] = [
    "frame", "request", "sasl", "batch", "sift", "ordering", "recovery",
];

/// The coverage instrumentation of cargo-fuzz 0.13. The toolchain is stable, so there is no sanitizer: debug
/// assertions and overflow checks find the bugs.
const RUSTFLAGS: [&str; 10] = [
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    "-Cllvm-args=-sanitizer-coverage-stack-depth",
    "-Cllvm-args=-simplifycfg-branch-fold-threshold=0",
    "--cfg=fuzzing",
    "-Cdebug-assertions",
    "-Ccodegen-units=1",
];

/// Builds in `fuzz/`, so that `fuzz/.cargo/config.toml` applies.
pub(crate) fn build() -> Result<()> {
    let mut cargo = command("cargo");
    // With `--target`, build scripts and macros are left without the flags.
    cargo
        .args([
            "build",
            "--locked",
            "--release",
            "--bins",
            "--target",
            &rustc_print("host-tuple")?,
        ])
        .env("CARGO_TARGET_DIR", target())
        .env("CARGO_ENCODED_RUSTFLAGS", RUSTFLAGS.join("\x1f"))
        .current_dir(root().join("fuzz"));
    finish(&mut cargo)
}

/// Runs each target that [`build`] has built over its corpus for `seconds`.
pub(crate) fn run(seconds: u32) -> Result<()> {
    let built = target().join(rustc_print("host-tuple")?).join("release");
    for name in TARGETS {
        fs::create_dir_all(root().join("fuzz/artifacts").join(name))?;
        let mut fuzzer = command(built.join(name));
        fuzzer
            .arg(format!("-artifact_prefix=fuzz/artifacts/{name}/"))
            .arg(format!("-max_total_time={seconds}"))
            .args(["-rss_limit_mb=1024", "-verbosity=0", "-print_final_stats=1"])
            .arg(format!("fuzz/corpus/{name}"));
        finish(&mut fuzzer)?;
    }
    Ok(())
}
