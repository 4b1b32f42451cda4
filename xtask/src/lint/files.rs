//! File selection: the language of each file, whether it is new, and whether it is a test.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};

use super::workspace::{command, stdout};

/// Lists the files of fb546fa, so that a shallow clone can tell old from new.
pub(super) const OLD_FILES: &str = "lint/old-files.txt";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    Python,
    JavaScript,
    Go,
    Java,
    Shell,
}

/// A file in one of the checked languages.
pub(super) struct Source {
    /// Relative to the repository root.
    pub(super) path: String,
    pub(super) language: Language,
    pub(super) is_new: bool,
}

/// Lists the files of the work tree that are tracked, or untracked and not ignored. Leaves out symbolic links
/// and deleted files.
pub(super) fn list(root: &Path) -> Result<BTreeSet<String>> {
    let listed =
        stdout(command("git", root).args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]))?;
    Ok(listed
        .split_terminator('\0')
        .filter(|path| fs::symlink_metadata(root.join(path)).is_ok_and(|metadata| metadata.is_file()))
        .map(String::from)
        .collect())
}

/// Picks the sources out of `paths`, and marks those that fb546fa did not have as new.
pub(super) fn sources(root: &Path, paths: &BTreeSet<String>) -> Result<Vec<Source>> {
    let listed =
        fs::read_to_string(root.join(OLD_FILES)).with_context(|| format!("cannot read {OLD_FILES}"))?;
    let old = parse_old_files(&listed)?;
    let missing = missing_blobs(&old, paths);
    let mut sources = Vec::new();
    for path in paths {
        let language = match Path::new(path).extension() {
            Some(extension) => extension.to_str().and_then(language_of_extension),
            None => language_of_shebang(&head(&root.join(path))?),
        };
        let Some(language) = language else { continue };
        let mut is_new = !old.contains_key(path.as_str());
        if is_new && !missing.is_empty() {
            let blob = stdout(command("git", root).args(["hash-object", "--", path]))?;
            is_new = !missing.contains(blob.trim());
        }
        sources.push(Source {
            path: path.clone(),
            language,
            is_new,
        });
    }
    Ok(sources)
}

/// Parses [`OLD_FILES`] into a map from path to Git blob id.
pub(super) fn parse_old_files(text: &str) -> Result<BTreeMap<&str, &str>> {
    entries(text)
        .map(|line| {
            let (blob, path) = line
                .split_once(' ')
                .with_context(|| format!("{OLD_FILES}: expected a blob id and a path, found `{line}`"))?;
            Ok((path, blob))
        })
        .collect()
}

/// Returns the lines of a list file that are neither blank nor comments.
pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter(|line| !line.trim().is_empty() && !line.starts_with('#'))
}

/// Returns the blob ids of the old files that are no longer at their path. A file with one of these was moved.
fn missing_blobs<'a>(old: &BTreeMap<&str, &'a str>, paths: &BTreeSet<String>) -> BTreeSet<&'a str> {
    old.iter()
        .filter(|(path, _)| !paths.contains(**path))
        .map(|(_, blob)| *blob)
        .collect()
}

/// Reads enough of a file to hold a shebang line.
fn head(path: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(256).read_to_end(&mut bytes))
        .with_context(|| format!("cannot read {}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn language_of_extension(extension: &str) -> Option<Language> {
    match extension {
        "py" | "pyi" => Some(Language::Python),
        "js" | "mjs" | "cjs" => Some(Language::JavaScript),
        "go" => Some(Language::Go),
        "java" => Some(Language::Java),
        "sh" | "bash" => Some(Language::Shell),
        _ => None,
    }
}

fn language_of_shebang(head: &str) -> Option<Language> {
    let interpreter = head
        .lines()
        .next()?
        .strip_prefix("#!")?
        .split_whitespace()
        .filter(|word| !word.starts_with('-') && !word.contains('='))
        .filter_map(|word| word.rsplit('/').next())
        .find(|name| *name != "env")?;
    match interpreter.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.') {
        "sh" | "bash" | "dash" | "ksh" => Some(Language::Shell),
        "python" => Some(Language::Python),
        "node" => Some(Language::JavaScript),
        _ => None,
    }
}

/// Returns whether a Python or JavaScript file is a test or test support, which needs no type annotations.
pub(super) fn is_test(path: &str) -> bool {
    let (directory, name) = split(path);
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    path.starts_with("console/browser/")
        || directory.split('/').any(|part| matches!(part, "test" | "tests"))
        || stem == "conftest"
        || stem.starts_with("test_")
        || stem.ends_with("_test")
        || stem.ends_with(".test")
}

/// Splits a path into its directory and file name. The repository root is the empty directory.
pub(super) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Joins a directory, which may be the empty root, and a file name.
pub(super) fn join(directory: &str, name: &str) -> String {
    if directory.is_empty() {
        name.into()
    } else {
        format!("{directory}/{name}")
    }
}

/// Returns the directories that contain `path`, from the nearest to the repository root.
pub(super) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    Path::new(path).ancestors().skip(1).filter_map(Path::to_str)
}

/// Groups files by a key, such as the directory whose dependencies they share.
pub(super) fn group_by<'a, K: Ord>(
    files: &[&'a str],
    key: impl Fn(&'a str) -> K,
) -> BTreeMap<K, Vec<&'a str>> {
    let mut groups: BTreeMap<K, Vec<&str>> = BTreeMap::new();
    for file in files {
        groups.entry(key(file)).or_default().push(file);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shebang_names_the_language() {
        for (head, language) in [
            ("#!/bin/sh\necho", Some(Language::Shell)),
            ("#! /bin/bash -eu", Some(Language::Shell)),
            ("#!/usr/bin/env -S LC_ALL=C bash -e", Some(Language::Shell)),
            ("#!/usr/bin/env python3.11\n", Some(Language::Python)),
            ("#!/usr/bin/env node", Some(Language::JavaScript)),
            ("#!/usr/bin/fish", None),
            ("\n#!/bin/sh", None),
            ("", None),
        ] {
            assert_eq!(language_of_shebang(head), language, "{head:?}");
        }
    }

    #[test]
    fn tests_are_recognized_by_directory_or_name() {
        for path in [
            "compat/tests/support.py",
            "compat/test_plan.py",
            "plan_test.py",
            "console/test/support.js",
            "console/browser/support.js",
            "compat/clients/node/base.test.mjs",
        ] {
            assert!(is_test(path), "{path}");
        }
        for path in [
            "compat/runner/latest.py",
            "compat/runner/scenarios/transactions.py",
            "contests/a.py",
            "console/page/browser/a.js",
        ] {
            assert!(!is_test(path), "{path}");
        }
    }

    #[test]
    fn only_a_file_that_left_its_path_can_have_moved() {
        let old = parse_old_files("# comment\n\n1111 kept.py\n2222 a b/gone.py\n").unwrap();
        assert_eq!(old["a b/gone.py"], "2222");
        let paths = BTreeSet::from(["kept.py".to_owned(), "other.py".to_owned()]);
        assert_eq!(missing_blobs(&old, &paths), BTreeSet::from(["2222"]));
    }

    #[test]
    fn a_malformed_list_of_old_files_is_rejected() {
        let error = parse_old_files("new.py\n").unwrap_err().to_string();
        assert!(error.contains("`new.py`"), "{error}");
    }

    #[test]
    fn ancestors_end_at_the_repository_root() {
        assert_eq!(Vec::from_iter(ancestors("a/b/c.py")), ["a/b", "a", ""]);
        assert_eq!(Vec::from_iter(ancestors("c.py")), [""]);
        assert_eq!(join("", "go.mod"), "go.mod");
    }
}
