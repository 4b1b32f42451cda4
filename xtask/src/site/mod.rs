//! The manual as a site with search, built by mdBook.
//!
//! `sources` collects what the README leads to, `contents` orders the pages as `docs/README.md` does, and
//! `html_links` checks the result. Pages keep the paths that they have in the repository.

mod contents;
mod html_links;
mod sources;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::step::{command, finish, root, target};
use sources::Sources;

/// The first page of the site.
const HOME: &str = "README.md";

/// A file that marks a directory as a site that was built here, and may be replaced.
const MARKER: &str = ".anabranch-manual";

/// Builds the site in `directory`, and returns the verdict. Fails if a link within the site is broken.
pub(crate) fn build(directory: &Path) -> Result<String> {
    let directory = std::path::absolute(directory).context("--site needs a directory")?;
    ensure_replaceable(&directory)?;
    let listed = Checkout::own().git(&["ls-files", "-z"], &[])?;
    let tracked: Vec<&str> = listed.split_terminator('\0').collect();
    let sources = Sources::collect(&tracked, |page| read(&root().join(page)))?;
    let book = target().join("mdbook-input");
    write_book(&book, &sources)?;
    finish(
        command("mdbook")
            .arg("build")
            .arg(&book)
            .arg("--dest-dir")
            .arg(&directory),
    )
    .context("cannot build the site with mdBook 0.5 (`cargo install --locked mdbook`)")?;
    write(&directory.join(MARKER), b"")?;

    let mut pages = Vec::new();
    for page in sources.pages.keys() {
        let path = Path::new(page).with_extension("html");
        pages.push((path.display().to_string(), read(&directory.join(path))?));
    }
    let broken = html_links::broken(&pages, |path| directory.join(path).is_file());
    ensure!(broken.is_empty(), "{}", broken.join("\n  "));
    Ok(format!(
        "{} pages; open {}",
        pages.len(),
        directory.join("index.html").display()
    ))
}

/// Fails if the directory has files and is no earlier site, since mdBook empties it.
fn ensure_replaceable(directory: &Path) -> Result<()> {
    if !directory.exists() || directory.join(MARKER).exists() {
        return Ok(());
    }
    let name = directory.display();
    let mut entries = fs::read_dir(directory).with_context(|| format!("cannot list {name}"))?;
    ensure!(
        entries.next().is_none(),
        "{name} has files that the site would replace; name a new or empty directory"
    );
    Ok(())
}

/// Writes all of mdBook's input into the directory `book`.
fn write_book(book: &Path, sources: &Sources) -> Result<()> {
    if book.exists() {
        fs::remove_dir_all(book)?;
    }
    write(&book.join("book.toml"), include_bytes!("book.toml"))?;
    write(&book.join("manual.css"), include_bytes!("manual.css"))?;
    let input = book.join("src");
    write(
        &input.join("SUMMARY.md"),
        contents::summary(&sources.pages)?.as_bytes(),
    )?;
    for (page, text) in &sources.pages {
        write(&input.join(page), text.as_bytes())?;
    }
    for (copy, original) in &sources.files {
        let bytes = fs::read(root().join(original)).with_context(|| format!("cannot read {original}"))?;
        write(&input.join(copy), &bytes)?;
    }
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}
