//! Derives mdBook's table of contents from the manual's index: a part for each of its sections, and a chapter
//! for each link. The pages that it does not list form an appendix.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use super::HOME;
use super::sources::{LISTING, linked_path, title};
use crate::links::targets;

const INDEX: &str = "docs/README.md";

/// Returns the text of `SUMMARY.md`, which names each of `pages` once.
pub(super) fn summary(pages: &BTreeMap<String, String>) -> Result<String> {
    let index = pages
        .get(INDEX)
        .with_context(|| format!("{HOME} does not lead to {INDEX}"))?;
    let mut contents = Contents {
        text: "# Summary\n\n".to_owned(),
        unlisted: pages.clone(),
    };
    contents.add(HOME, None, 0);
    contents.add(INDEX, None, 0);
    for line in index.lines() {
        if let Some(part) = line.strip_prefix("## ") {
            contents.text.push_str(&format!("\n# {part}\n\n"));
        }
        for (_, target) in targets(line) {
            let Some(page) = linked_path(INDEX, target) else {
                continue;
            };
            if let Some(directory) = page.strip_suffix(LISTING) {
                contents.add(&page, link_label(line, target).as_deref(), 0);
                let prefix = format!("{directory}/");
                for child in pages.keys().filter(|child| child.starts_with(&prefix)) {
                    contents.add(child, None, 1);
                }
            } else {
                contents.add(&page, None, 0);
            }
        }
    }
    contents.text.push_str("\n# Appendix\n\n");
    for page in pages.keys() {
        contents.add(page, None, 0);
    }
    Ok(contents.text)
}

struct Contents {
    text: String,
    /// The pages that have no chapter yet.
    unlisted: BTreeMap<String, String>,
}

impl Contents {
    /// Adds a chapter if `path` is an unlisted page. Without a label, the chapter has the page's title.
    fn add(&mut self, path: &str, label: Option<&str>, depth: usize) {
        if let Some(page) = self.unlisted.remove(path) {
            let name = label.or(title(&page)).unwrap_or(path);
            let indent = "  ".repeat(depth);
            self.text.push_str(&format!("{indent}- [{name}]({path})\n"));
        }
    }
}

/// Returns the text of a line's link to `target`, with a capital first letter.
fn link_label(line: &str, target: &str) -> Option<String> {
    let (before, _) = line.split_once(&format!("]({target})"))?;
    let mut letters = before.rsplit('[').next()?.chars();
    Some(letters.next()?.to_uppercase().chain(letters).collect())
}
