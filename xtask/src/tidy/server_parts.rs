//! Keeps the top-level modules of `anabranch-server` free of import cycles (see ARCHITECTURE.md).

/// Each may import only those before it.
const PARTS: &[&str] = &[
    "support",
    "metrics",
    "offline",
    "security",
    "config",
    "settings",
    "discovery",
    "net",
    "broker",
    "api",
    "admin",
    "exposition",
    "http",
    "backend",
    "upstream",
];

fn rank(part: &str) -> Option<usize> {
    PARTS.iter().position(|known| *known == part)
}

/// Returns the part that a name at the crate's root belongs to. `lib.rs` re-exports some items.
fn part_of(name: &str) -> &str {
    match name {
        "Failure" | "Running" | "Server" | "*" => "backend",
        "metrics_page" => "exposition",
        _ if rank(name).is_some() => name,
        _ => "config",
    }
}

/// Returns the first name of the path that `text` begins with, or of each path in its braces.
pub(super) fn first_names(text: &str) -> Vec<&str> {
    let (mut starts, mut depth) = (vec![0], 0);
    for (at, c) in text.char_indices() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match (depth, c) {
            (..=0, _) => break,
            (1, '{' | ',') => starts.push(at + 1),
            _ => {}
        }
    }
    let ends_name = |c: char| !c.is_alphanumeric() && !"_*".contains(c);
    let name = |at: usize| text[at..].trim_start().split(ends_name).next();
    starts
        .into_iter()
        .filter_map(name)
        .filter(|name| !name.is_empty())
        .collect()
}

/// Returns one message for each path in a Rust file that leads to a later part.
pub(super) fn faults(file: &str, text: &str) -> Vec<String> {
    let Some(path) = file
        .strip_prefix("crates/server/src/")
        .filter(|path| *path != "lib.rs")
    else {
        return Vec::new();
    };
    let part = path.split(['/', '.']).next().unwrap_or_default();
    if rank(part).is_none() {
        return vec![format!(
            "{file}: move it into a part of the server, or add `{part}` to {}",
            file!()
        )];
    }
    let code = Vec::from_iter(text.lines().filter_map(|line| line.split("//").next())).join("\n");
    let to_root = "super::".repeat(path.trim_end_matches("/mod.rs").split('/').count());
    let mut faults = Vec::new();
    for (at, root) in code.match_indices("crate::").chain(code.match_indices(&to_root)) {
        for name in first_names(&code[at + root.len()..]) {
            // In an inline module `super` stops short of the root, so only a part's own name counts there.
            let used = if root == "crate::" { part_of(name) } else { name };
            if rank(used) > rank(part) {
                let line = code[..at].matches('\n').count() + 1;
                faults.push(format!(
                    "{file}:{line}: `{part}` must not import `{used}`, which is built on it"
                ));
            }
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_imports_of_later_parts_are_faults() {
        for (file, text, count) in [
            ("broker/mod.rs", "use crate::api::Call;", 1),
            ("broker/mod.rs", "use super::backend::embedded;", 1),
            ("broker/host.rs", "super::super::admin::routes()", 1),
            ("net/mod.rs", "use crate::{\n support::{a, api},\n http,\n};", 1),
            ("security/tls.rs", "fn f(_: crate::Config, _: crate::Running)", 2),
            ("loose.rs", "", 1),
            ("broker/host.rs", "use super::backend::Backend;", 0),
            ("metrics.rs", "use super::*; // crate::api", 0),
            ("api/mod.rs", "use crate::{Config, api, broker::backend};", 0),
        ] {
            let found = faults(&format!("crates/server/src/{file}"), text);
            assert_eq!(found.len(), count, "{file}: {text}: {found:?}");
        }
    }
}
