//! ruff and mypy.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::files::{ancestors, group_by, join};
use super::workspace::{Workspace, command, run_tool, stdout};

pub(super) fn ruff_check(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let mut ruff = ruff(workspace, "check")?;
    ruff.args(["--output-format=concise", "--"]).args(files);
    Ok(Vec::from_iter(run_tool(&mut ruff)?))
}

pub(super) fn ruff_format(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let mut ruff = ruff(workspace, "format")?;
    ruff.args(["--diff", "--"]).args(files);
    Ok(Vec::from_iter(run_tool(&mut ruff)?.map(|diff| {
        let program = ruff.get_program().display();
        format!("{diff}\nTo reformat: {program} format --config lint/ruff.toml FILE")
    })))
}

fn ruff(workspace: &Workspace, subcommand: &str) -> Result<Command> {
    let bin = virtualenv(workspace, "lint/requirements-ruff.txt")?;
    let mut ruff = command(bin.join("ruff"), &workspace.root);
    ruff.args([subcommand, "--no-cache", "--config", "lint/ruff.toml"]);
    Ok(ruff)
}

/// Runs mypy once per import root, with the packages of the nearest `requirements.txt`.
pub(super) fn mypy(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let bin = virtualenv(workspace, "lint/requirements-mypy.txt")?;
    let groups = group_by(files, |file| {
        (
            import_root(&workspace.paths, file),
            workspace.nearest(file, "requirements.txt"),
        )
    });
    let check = |requirements: Option<&str>, files: &[&str]| {
        let mut mypy = command(bin.join("python"), &workspace.root);
        mypy.args(["-m", "mypy", "--config-file", "lint/mypy.ini", "--cache-dir"])
            .arg(workspace.cache.join("mypy"));
        if let Some(directory) = requirements {
            let packages = virtualenv(workspace, &join(directory, "requirements.txt"))?;
            mypy.arg("--python-executable").arg(packages.join("python"));
        } else {
            mypy.arg("--no-site-packages");
        }
        run_tool(mypy.arg("--").args(files))
    };
    Ok(groups
        .iter()
        .filter_map(|((_, requirements), files)| super::failure(check(*requirements, files)))
        .collect())
}

/// Returns the directory that a file's absolute imports start from: the nearest one that is not a package.
fn import_root<'a>(paths: &BTreeSet<String>, file: &'a str) -> &'a str {
    ancestors(file)
        .find(|directory| !paths.contains(&join(directory, "__init__.py")))
        .unwrap_or_default()
}

/// Installs a requirements file into a virtual environment of its own, and returns its `bin` directory.
fn virtualenv(workspace: &Workspace, requirements: &str) -> Result<PathBuf> {
    let python = || command("python3", &workspace.root);
    let version = stdout(python().arg("--version"))?;
    let inputs = format!("{version}{}", workspace.read(requirements)?);
    let directory = workspace.install(requirements, &inputs, |directory| {
        // Setting up pip takes longer than most installations, so all environments share one.
        let pip = workspace.install("pip", &version, |pip| {
            stdout(python().args(["-m", "venv"]).arg(pip)).map(drop)
        })?;
        stdout(python().args(["-m", "venv", "--without-pip"]).arg(directory))?;
        stdout(
            command(pip.join("bin/python"), &workspace.root)
                .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"])
                .args([
                    "--no-compile",
                    "--ignore-installed",
                    "--requirement",
                    requirements,
                ])
                .arg("--prefix")
                .arg(directory),
        )?;
        Ok(())
    })?;
    Ok(directory.join("bin"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_start_above_the_outermost_package() {
        let paths = ["a/runner/__init__.py", "a/runner/scenarios/__init__.py"]
            .map(String::from)
            .into();
        assert_eq!(import_root(&paths, "a/runner/scenarios/new.py"), "a");
        assert_eq!(import_root(&paths, "a/run.py"), "a");
        assert_eq!(import_root(&paths, "a/clients/python/new.py"), "a/clients/python");
    }
}
