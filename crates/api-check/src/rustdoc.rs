//! Runs rustdoc and reads its JSON output.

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

/// Flags for rustdoc. Hidden items count, since programs can import them. Lints are the job of another step.
pub(crate) const FLAGS: [&str; 4] = [
    "-Zunstable-options",
    "--output-format=json",
    "--document-hidden-items",
    "--cap-lints=allow",
];

/// Documents the library crates of a workspace, with their default features.
pub(crate) fn document(checkout: &Path) -> Result<Vec<Crate>> {
    ensure!(
        checkout.join("Cargo.toml").is_file(),
        "{} has no Cargo.toml; name the root directory of an Anabranch checkout",
        checkout.display()
    );
    // JSON output needs RUSTC_BOOTSTRAP on a stable toolchain. Build scripts watch that variable, so sharing
    // the target directory would make the next ordinary build start over.
    let target = Path::new("target/api-check");
    let status = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["doc", "--locked", "--quiet", "--no-deps", "--lib", "--target-dir"])
        .arg(target)
        .args(PACKAGES.iter().flat_map(|package| ["--package", package]))
        .current_dir(checkout)
        .env("RUSTC_BOOTSTRAP", "1")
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
