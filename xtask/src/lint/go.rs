//! gofmt and `go vet`.

use std::path::Path;

use anyhow::Result;

use super::files::{group_by, join, split};
use super::workspace::{Workspace, command, output, run_tool, stdout, text};

pub(super) fn gofmt(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    // Whether a difference changes the exit status depends on the Go version, so any output is a finding.
    let output = output(command("gofmt", &workspace.root).args(["-d", "--"]).args(files))?;
    let diff = text(&output);
    let passed = output.status.success() && diff.is_empty();
    Ok(Vec::from_iter(
        (!passed).then(|| format!("{diff}\nTo reformat: gofmt -w FILE")),
    ))
}

/// Vets each package that has a new file. A file that belongs to no package, because it is outside any module
/// or a build constraint excludes it, is vetted as a program of its own.
pub(super) fn vet(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let mut failures = Vec::new();
    for (directory, files) in group_by(files, |file| split(file).0) {
        let names = files.iter().map(|file| split(file).1);
        let (alone, in_package): (Vec<_>, Vec<_>) = if workspace.nearest(files[0], "go.mod").is_some() {
            let template = r#"{{join .IgnoredGoFiles "\n"}}"#;
            let mut list = command("go", &workspace.root.join(directory));
            match stdout(list.args(["list", "-e", "-find", "-f", template, "."])) {
                Ok(excluded) => names.partition(|name| excluded.lines().any(|line| line == *name)),
                Err(error) => {
                    failures.push(format!("{directory}: {error:#}"));
                    continue;
                }
            }
        } else {
            (names.collect(), Vec::new())
        };
        if !in_package.is_empty() {
            failures.extend(super::failure(vet_one(workspace, directory, ".", &in_package)));
        }
        for name in alone {
            failures.extend(super::failure(vet_one(workspace, directory, name, &[name])));
        }
    }
    Ok(failures)
}

/// Vets a package or file in `directory`, and returns the findings in the files called `names`.
fn vet_one(workspace: &Workspace, directory: &str, target: &str, names: &[&str]) -> Result<Option<String>> {
    let vet = |flags: &[&str]| {
        let mut go = command("go", &workspace.root.join(directory));
        run_tool(go.arg("vet").args(flags).arg(target))
    };
    let Some(findings) = vet(&[])? else {
        return Ok(None);
    };
    // Compile errors look like findings, but with -json only they make vet fail.
    if let Some(errors) = vet(&["-json"])? {
        let errors = errors.replace("vet: ./", &format!("vet: {}", join(directory, "")));
        return Ok(Some(format!(
            "cannot compile `{target}` in {directory}:\n{errors}"
        )));
    }
    let findings = findings_in(&findings, directory, names);
    Ok((!findings.is_empty()).then(|| findings.join("\n")))
}

/// Drops the findings in other files than `names` from vet's output, and prefixes the rest with `directory`.
/// Keeps lines that it does not recognize.
fn findings_in(output: &str, directory: &str, names: &[&str]) -> Vec<String> {
    let mut kept = Vec::new();
    let mut is_keeping = true;
    for line in output.lines() {
        if line.starts_with("# ") || line.starts_with("go: downloading ") {
            continue;
        }
        if line.starts_with(char::is_whitespace) {
            // The continuation of the previous finding.
            kept.extend(is_keeping.then(|| line.to_owned()));
            continue;
        }
        match line.split_once(':') {
            Some((file, rest)) if Path::new(file).extension().is_some_and(|found| found == "go") => {
                let name = split(file).1;
                is_keeping = names.contains(&name);
                kept.extend(is_keeping.then(|| format!("{}:{rest}", join(directory, name))));
            }
            _ => {
                is_keeping = true;
                kept.push(line.to_owned());
            }
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_in_old_files_are_dropped_with_their_continuations() {
        let output = "go: downloading example.com/a v1.0.0\n# driver\n# [driver]\n\
                      ./renew.go:3:2: unreachable code\n\tsee new.go:1\n\
                      new.go:7:14: wrong type\n\tdetail";
        assert_eq!(
            findings_in(output, "clients/go", &["new.go"]),
            ["clients/go/new.go:7:14: wrong type", "\tdetail"]
        );
        assert!(findings_in(output, "clients/go", &["other.go"]).is_empty());
    }

    #[test]
    fn unrecognized_output_is_kept() {
        let output = "old.go:3:2: unreachable code\npanic: out of memory\n\tstack";
        assert_eq!(
            findings_in(output, "", &["new.go"]),
            ["panic: out of memory", "\tstack"]
        );
    }
}
