//! Checks the links in mdBook's output, whose paths and heading ids need not be those of the Markdown.

use std::path::Path;

use super::sources::linked_path;

/// Returns a message for each broken link of `pages` (path, HTML). `exists` knows the site's other files.
pub(super) fn broken(pages: &[(String, String)], exists: impl Fn(&Path) -> bool) -> Vec<String> {
    let mut broken = Vec::new();
    for (page, html) in pages {
        let targets = [" href=\"", " src=\"", " srcset=\""]
            .into_iter()
            .flat_map(|attribute| html.split(attribute).skip(1))
            .filter_map(|rest| rest.split('"').next())
            .filter(|target| !target.contains(':'));
        for target in targets {
            let path = linked_path(page, target).unwrap_or_else(|| page.clone());
            let is_found = match pages.iter().find(|(other, _)| *other == path) {
                Some((_, linked)) => target
                    .split_once('#')
                    .is_none_or(|(_, id)| linked.contains(&format!(" id=\"{id}\""))),
                None => exists(Path::new(&path)),
            };
            if !is_found {
                broken.push(format!("{page}: the site has no {target}"));
            }
        }
    }
    broken
}
