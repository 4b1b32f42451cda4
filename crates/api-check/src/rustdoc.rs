//! Runs rustdoc and reads its JSON output.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use rustdoc_types::{Crate, FORMAT_VERSION};

/// The crates whose items are public. The simulator and the other development tools are not among them.
const PACKAGES: [&str; 12] = [
    "anabranch-checker",
    "anabranch-client",
    "anabranch-core",
    "anabranch-engine",
    "anabranch-ids",
    "anabranch-ordering",
    "anabranch-peer",
    "anabranch-server",
    "anabranch-store",
    "anabranch-upstream",
    "anabranch-wire",
    "anabranch-wire-derive",
];

/// Flags for rustdoc. It leaves out hidden items, which are not public. Lints are the job of another step.
pub(crate) const FLAGS: [&str; 3] = ["-Zunstable-options", "--output-format=json", "--cap-lints=allow"];

/// Is set when Cargo runs this program in place of rustdoc.
const STAND_IN_VARIABLE: &str = "ANABRANCH_API_CHECK_IS_RUSTDOC";

/// Replaces this process by rustdoc if Cargo has started it as that, and otherwise does nothing.
///
/// JSON output needs `RUSTC_BOOTSTRAP` on a stable toolchain. Build scripts watch that variable, so if Cargo had it,
/// Cargo would compile every dependency again. This way only rustdoc has it.
pub(crate) fn stand_in() -> Result<()> {
    if env::var_os(STAND_IN_VARIABLE).is_none() {
        return Ok(());
    }
    let error = Command::new("rustdoc")
        .args(env::args_os().skip(1))
        .env("RUSTC_BOOTSTRAP", "1")
        .exec();
    Err(error).context("cannot start rustdoc")
}

/// Documents the library crates of a workspace, with their default features.
pub(crate) fn document(checkout: &Path) -> Result<Vec<Crate>> {
    ensure!(
        checkout.join("Cargo.toml").is_file(),
        "{} has no Cargo.toml; name the root directory of an Anabranch checkout",
        checkout.display()
    );
    let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `cargo run` describes this program in these. The build script of ring watches them, so Cargo would rebuild ring.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    let status = cargo
        .args(["doc", "--locked", "--quiet", "--no-deps", "--lib", "--target-dir"])
        .arg(&target)
        // The CLI has no library. It gives the dependencies the features with which Clippy has checked them.
        .args(["--package", "anabranch"])
        .args(PACKAGES.iter().flat_map(|package| ["--package", package]))
        .current_dir(checkout)
        .env(
            "RUSTDOC",
            env::current_exe().context("cannot find this program's own path")?,
        )
        .env(STAND_IN_VARIABLE, "1")
        .env("RUSTDOCFLAGS", FLAGS.join(" "))
        .status()
        .context("cannot start cargo")?;
    ensure!(
        status.success(),
        "cargo doc failed in {}; fix the errors above",
        checkout.display()
    );
    let directory = checkout.join(target).join("doc");
    let file = |package: &str| directory.join(format!("{}.json", package.replace('-', "_")));
    PACKAGES.iter().map(|package| read(&file(package))).collect()
}

/// Reads the JSON of one crate. Fails if its format is not the one that `rustdoc-types` describes.
pub(crate) fn read(file: &Path) -> Result<Crate> {
    let mismatch = || {
        format!(
            "{} is not rustdoc JSON of format {FORMAT_VERSION}; use the toolchain of rust-toolchain.toml, \
             or update rustdoc-types along with it",
            file.display()
        )
    };
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    let parsed: Crate = serde_json::from_str(&text).with_context(mismatch)?;
    ensure!(parsed.format_version == FORMAT_VERSION, mismatch());
    Ok(parsed)
}
