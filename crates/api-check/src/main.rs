//! Checks that the library crates keep every public path and signature of the release, which `released.txt`
//! lists, and that they have no other visible item than those and the ones in `added.txt`.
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

use anyhow::{Result, bail, ensure};

use crate::exports::Exports;
use crate::listing::Listing;

const USAGE: &str = "\
Usage: anabranch-api-check [--list] [CHECKOUT]

Checks the public items of the library crates against those of the release (released.txt), and those that were
added on purpose (added.txt).

  CHECKOUT  The workspace to check [default: the one this program was built from]
  --list    Print the public items in the format of released.txt instead of checking them
";

fn main() -> Result<()> {
    rustdoc::stand_in()?;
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
    let intended = Listing::parse(include_str!("../added.txt"))?;
    check(&released, &intended, &current, &exports)?;
    let (paths, signatures) = (released.entries().count(), released.fact_count());
    Ok(writeln!(
        out,
        "all {paths} public paths and {signatures} signatures of the release are unchanged"
    )?)
}

/// Fails if `current` breaks a program of the release, or would freeze an item that is not `intended`.
fn check(released: &Listing, intended: &Listing, current: &Listing, exports: &Exports<'_>) -> Result<()> {
    let breaks = compare::breaking_changes(released, current, exports);
    ensure!(
        breaks.is_empty(),
        "{} breaking changes to the public items of the release:\n\n{}\n\n\
         Restore them. A released item may not become #[doc(hidden)]. Keep the old path of a moved or renamed item \
         with `pub use`; see docs/reference/compatibility.md",
        breaks.len(),
        breaks.join("\n")
    );
    let unlisted = compare::additions(&[released, intended], current, exports).to_string();
    ensure!(
        unlisted.is_empty(),
        "these items are new and visible, so every later release would have to keep them:\n\n{unlisted}\n\
         Write `pub(crate)`, or `#[doc(hidden)] pub` for an item that another of our crates needs. \
         If an item is meant for users, copy its lines to crates/api-check/added.txt"
    );
    let exhaustive = compare::exhaustive_types(&compare::additions(&[released], current, exports));
    ensure!(
        exhaustive.is_empty(),
        "these new types could never gain a field or a variant; mark them #[non_exhaustive]:\n\n{}",
        exhaustive.join("\n")
    );
    let stale = compare::additions(&[current], intended, exports).to_string();
    ensure!(
        stale.is_empty(),
        "crates/api-check/added.txt has lines that the code does not have; remove them:\n\n{stale}"
    );
    Ok(())
}
