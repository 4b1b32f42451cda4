//! The simulator built for long runs: for this processor, and optimised by a profile of its own runs.
//!
//! ```text
//! build with counters -> run some seeds -> merge the counts -> build by them
//! ```
//!
//! Its time is spread over all of the broker's code, so that nothing helps as much as laying out what is hot side by side. The runs
//! are the same as those of any other build: the "course" in the last line shows it.

use crate::step::{command, finish, run, rustc_print, target};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

const PACKAGE: &str = "anabranch-sim";

/// So many seeds meet all that is common in a run.
const TRAINING_SEEDS: &str = "300";

/// Builds it, which takes several minutes each time, and says where it is.
pub(crate) fn simulator() -> Result<PathBuf> {
    let profdata = llvm_profdata()?;
    let folder = target().join("tuned");
    let (counts, profile) = (folder.join("counts"), folder.join("sim.profdata"));
    let counting = build(&folder, "generate", &counts)?;
    // Counts of an earlier build would be added to the new ones.
    if counts.exists() {
        fs::remove_dir_all(&counts).with_context(|| format!("cannot remove {}", counts.display()))?;
    }
    // One thread: the counters are shared, and not atomic.
    let mut training = command(counting);
    training.args(["--seeds", TRAINING_SEEDS, "--twice", "0", "--jobs", "1"]);
    finish(training.stdout(Stdio::null()))?;
    finish(command(profdata).args(["merge", "-o"]).args([&profile, &counts]))?;
    build(&folder, "use", &profile)
}

/// Both builds have one Cargo profile: it goes into the names of symbols, by which counts find their functions.
fn build(folder: &Path, stage: &str, path: &Path) -> Result<PathBuf> {
    // With a target that is named, build scripts and macros are left without the flags.
    let host = rustc_print("host-tuple")?;
    let flags = format!("-Ctarget-cpu=native\x1f-Cprofile-{stage}={}", path.display());
    let mut cargo = command("cargo");
    cargo
        .args([
            "build",
            "--locked",
            "--profile",
            "dist",
            "--package",
            PACKAGE,
            "--target",
            &host,
        ])
        .env("CARGO_TARGET_DIR", folder)
        .env("CARGO_PROFILE_DIST_DEBUG", "false")
        .env("CARGO_ENCODED_RUSTFLAGS", flags);
    finish(&mut cargo)?;
    Ok(folder.join(host).join("dist").join(PACKAGE))
}

/// The tool that merges counts, of the compiler's own LLVM; installed if it is missing.
fn llvm_profdata() -> Result<PathBuf> {
    let path = Path::new(&rustc_print("target-libdir")?).with_file_name("bin/llvm-profdata");
    if !path.exists() {
        run("rustup", &["component", "add", "llvm-tools"])?;
    }
    Ok(path)
}
