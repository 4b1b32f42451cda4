//! eslint and `tsc --checkJs`.
//!
//! Both run in a copy of the JavaScript files, where `node_modules` links into the cache. Installing in the
//! work tree instead would race with the test steps that run `npm ci` there.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::files::{Language, group_by, join};
use super::workspace::{Workspace, command, recreate, run_tool, stdout, write};

/// The code that runs in a browser; the rest runs in Node. `lint/eslint.config.mjs` has the same directory.
const BROWSER_DIRECTORY: &str = "console/page/";

pub(super) fn eslint(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let copy = copy_sources(workspace, files)?;
    let mut eslint = command("node", &copy);
    eslint
        .arg("lint/node_modules/eslint/bin/eslint.js")
        .args(["--config", "lint/eslint.config.mjs", "--max-warnings=0", "--"])
        .args(files.iter().map(|file| with_extension(file)));
    // eslint prints absolute paths, which would lead the reader to the copy.
    let prefix = format!("{}/", copy.display());
    Ok(Vec::from_iter(
        run_tool(&mut eslint)?.map(|findings| findings.replace(&prefix, "")),
    ))
}

/// Runs tsc once for the browser's files, and once per npm package for Node's.
pub(super) fn tsc(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let copy = copy_sources(workspace, files)?;
    let groups = group_by(files, |file| {
        if file.starts_with(BROWSER_DIRECTORY) {
            ("browser", None)
        } else {
            ("node", workspace.nearest(file, "package-lock.json"))
        }
    });
    let check = |runtime: &str, package: Option<&str>, files: &[&str]| {
        if let Some(package) = package {
            link_packages(workspace, &copy, package)?;
        }
        let files: Vec<_> = files.iter().map(|file| with_extension(file)).collect();
        let project = format!(r#"{{"extends": "./lint/tsconfig.{runtime}.json", "files": {files:?}}}"#);
        write(&copy.join("tsconfig.json"), project)?;
        run_tool(command("node", &copy).args(["lint/node_modules/.bin/tsc", "--pretty", "false"]))
    };
    Ok(groups
        .iter()
        .filter_map(|((runtime, package), files)| super::failure(check(runtime, *package, files)))
        .collect())
}

/// Copies the JavaScript files and what they can import into the cache, and returns the root of the copy. tsc
/// reports errors only in the `checked` files of the copy.
fn copy_sources(workspace: &Workspace, checked: &[&str]) -> Result<PathBuf> {
    let copy = workspace.cache.join("javascript");
    recreate(&copy)?;
    for source in workspace.sources(Language::JavaScript) {
        let mut text = workspace.read(&source.path)?;
        if !checked.contains(&source.path.as_str()) {
            text = without_type_checks(&text);
        }
        write(&copy.join(with_extension(&source.path)), text)?;
    }
    for path in &workspace.paths {
        if [".json", ".d.ts", ".d.mts", ".d.cts"]
            .iter()
            .any(|suffix| path.ends_with(suffix))
        {
            let bytes = fs::read(workspace.root.join(path)).with_context(|| format!("cannot read {path}"))?;
            write(&copy.join(path), bytes)?;
        }
    }
    link_packages(workspace, &copy, "lint")?;
    Ok(copy.canonicalize()?)
}

/// Marks a file so that tsc infers its types but reports no type errors in it.
fn without_type_checks(text: &str) -> String {
    // A shebang is only valid at the very start, so it becomes a comment.
    let comment = if text.starts_with("#!") { "//" } else { "" };
    format!("// @ts-nocheck\n{comment}{text}")
}

/// Adds `.js` to the name of a script that has no extension, since both tools go by the extension.
fn with_extension(path: &str) -> String {
    match Path::new(path).extension() {
        Some(_) => path.into(),
        None => format!("{path}.js"),
    }
}

/// Installs the locked dependencies of the npm package in `directory`, and links them into the copy.
fn link_packages(workspace: &Workspace, copy: &Path, directory: &str) -> Result<()> {
    let link = copy.join(directory).join("node_modules");
    if link.is_symlink() {
        return Ok(());
    }
    let name = join(directory, "package.json");
    let manifest = workspace.read(&name)?;
    let lock = workspace.read(&join(directory, "package-lock.json"))?;
    let installed = workspace.install(&name, &format!("{manifest}{lock}"), |installed| {
        write(&installed.join("package.json"), &manifest)?;
        write(&installed.join("package-lock.json"), &lock)?;
        stdout(command("npm", installed).args([
            "ci",
            "--include=dev",
            "--ignore-scripts",
            "--no-audit",
            "--no-fund",
        ]))?;
        Ok(())
    })?;
    symlink(installed.join("node_modules"), &link)
        .with_context(|| format!("cannot create {}", link.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unchecked_script_stays_valid() {
        assert_eq!(without_type_checks("f();"), "// @ts-nocheck\nf();");
        assert_eq!(
            without_type_checks("#!/usr/bin/env node\nf();"),
            "// @ts-nocheck\n//#!/usr/bin/env node\nf();"
        );
    }
}
