//! Checks that the library crates keep every public path and signature of the release, which `released.txt`
//! lists.
//!
//! `rustdoc` produces the JSON, `exports` finds the paths by which each item can be imported, `signature`
//! prints types independently of how the source spells them, `listing` collects the entries, and `compare`
//! checks them.

mod compare;
mod exports;
mod listing;
mod rustdoc;
mod signature;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use crate::exports::Exports;
use crate::listing::Listing;

const USAGE: &str = "\
Usage: anabranch-api-check [--list] [CHECKOUT]

Checks the public items of the library crates against those of the release.

  CHECKOUT  The workspace to check [default: the one this program was built from]
  --list    Print the public items in the format of released.txt instead of checking them
";

fn main() -> Result<()> {
    let mut out = io::stdout().lock();
    let (mut list, mut checkout) = (false, None);
    for argument in std::env::args_os().skip(1) {
        match argument.to_string_lossy().as_ref() {
            "-h" | "--help" => return Ok(out.write_all(USAGE.as_bytes())?),
            "--list" => list = true,
            text if text.starts_with('-') || checkout.is_some() => {
                bail!("unexpected argument `{text}`\n\n{USAGE}");
            }
            _ => checkout = Some(PathBuf::from(&argument)),
        }
    }
    let checkout = checkout.unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    let crates = rustdoc::document(&checkout)?;
    let exports = Exports::new(&crates);
    let current = Listing::of(&exports);
    if list {
        return Ok(write!(out, "{current}")?);
    }
    let released = Listing::parse(include_str!("../released.txt"))?;
    let breaks = compare::breaking_changes(&released, &current, &exports);
    if !breaks.is_empty() {
        bail!(
            "{} breaking changes to the public items of the release:\n\n{}\n\n\
             Restore them. Keep the old path of a moved or renamed item with `pub use`; \
             see docs/reference/compatibility.md",
            breaks.len(),
            breaks.join("\n")
        );
    }
    let (paths, signatures) = (released.entries().count(), released.fact_count());
    Ok(writeln!(
        out,
        "all {paths} public paths and {signatures} signatures of the release are unchanged"
    )?)
}
