//! Collects the site's pages and files by following links. A link to a directory gets a page that lists it,
//! and a link to a source file gets a copy that browsers show as text.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use super::HOME;
use crate::links::{beside, targets};

/// The end of the path of a page that lists a directory.
pub(super) const LISTING: &str = "/index.md";

/// The site's input, by path within the site.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The Markdown of each page.
    pub(super) pages: BTreeMap<String, String>,
    /// The path in the repository of each other file.
    pub(super) files: BTreeMap<String, String>,
}

impl Sources {
    /// Collects all pictures, and all that [`HOME`] leads to. Fails for a link to an untracked path.
    pub(super) fn collect(tracked: &[&str], read: impl Fn(&str) -> Result<String>) -> Result<Self> {
        let mut sources = Self::default();
        let mut pending = vec![HOME.to_owned()];
        // Pages also show pictures by HTML, which is not searched for links.
        pending.extend(
            tracked
                .iter()
                .filter(|path| is_picture(path))
                .map(ToString::to_string),
        );
        while let Some(original) = pending.pop() {
            let path = site_path(&original, tracked)?;
            if !path.ends_with(".md") {
                sources.files.insert(path, original);
                continue;
            }
            if sources.pages.contains_key(&path) {
                continue;
            }
            let text = if tracked.contains(&original.as_str()) {
                read(&original)?
            } else {
                listing(&original, tracked, &read)?
            };
            let mut rewritten = text.clone();
            for (line, target) in targets(&text) {
                let Some(linked) = linked_path(&path, target) else {
                    continue;
                };
                let copy = site_path(&linked, tracked).with_context(|| format!("{path}:{line}"))?;
                if copy != linked {
                    let to_root = "../".repeat(path.matches('/').count());
                    rewritten = rewritten.replace(&format!("]({target})"), &format!("]({to_root}{copy})"));
                }
                pending.push(linked);
            }
            sources.pages.insert(path, rewritten);
        }
        Ok(sources)
    }
}

/// Returns the path from the root that a link of `page` leads to, or `None` for a link within the page.
pub(super) fn linked_path(page: &str, target: &str) -> Option<String> {
    let path = target.split('#').next().filter(|path| !path.is_empty())?;
    Some(beside(page, path).display().to_string())
}

/// Returns a page's first top-level heading, if it has one.
pub(super) fn title(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line.strip_prefix("# "))
}

fn is_picture(path: &str) -> bool {
    path.ends_with(".png") || path.ends_with(".svg")
}

/// Returns where the site has a file or directory of the repository.
fn site_path(path: &str, tracked: &[&str]) -> Result<String> {
    if !tracked.contains(&path) {
        ensure!(
            !files_below(path, tracked).is_empty(),
            "Git does not track {path}; `git add` it"
        );
        Ok(format!("{path}{LISTING}"))
    } else if path.ends_with(".md") || path.ends_with(".json") || is_picture(path) {
        Ok(path.to_owned())
    } else {
        // Web hosts leave out names that begin with a dot, such as `.github`.
        Ok(format!("{}.txt", path.trim_start_matches('.').replace("/.", "/")))
    }
}

/// Returns the tracked files below a directory, relative to it.
fn files_below<'a>(directory: &str, tracked: &[&'a str]) -> Vec<&'a str> {
    tracked
        .iter()
        .filter_map(|path| path.strip_prefix(directory)?.strip_prefix('/'))
        .collect()
}

/// Returns a page with a link to each file below a directory.
fn listing(directory: &str, tracked: &[&str], read: impl Fn(&str) -> Result<String>) -> Result<String> {
    let mut page = format!("# Files in {directory}\n\n");
    for file in files_below(directory, tracked) {
        if file.ends_with(".md") {
            let text = read(&format!("{directory}/{file}"))?;
            page.push_str(&format!("- [{}]({file})\n", title(&text).unwrap_or(file)));
        } else {
            page.push_str(&format!("- [`{file}`]({file})\n"));
        }
    }
    Ok(page)
}
