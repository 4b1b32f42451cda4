//! The work tree under check, the cache of installed tools and dependencies, and helpers that run commands.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};

use super::files::{self, Language, Source};

pub(super) struct Workspace {
    pub(super) root: PathBuf,
    pub(super) cache: PathBuf,
    /// All files that Git does not ignore, relative to the root.
    pub(super) paths: BTreeSet<String>,
    sources: Vec<Source>,
    /// Keeps other runs out of the cache until this one is dropped.
    _lock: File,
}

impl Workspace {
    /// Lists the files of the work tree at `root`. Waits while another run uses `cache`.
    pub(super) fn open(root: &Path, cache: &Path) -> Result<Self> {
        let lock = fs::create_dir_all(cache)
            .and_then(|()| File::create(cache.join("lock")))
            .and_then(|file| file.lock().map(|()| file))
            .with_context(|| format!("cannot create and lock {}", cache.display()))?;
        let paths = files::list(root)?;
        Ok(Self {
            root: root.into(),
            cache: cache.into(),
            sources: files::sources(root, &paths)?,
            paths,
            _lock: lock,
        })
    }

    /// Returns the files of a language, old and new.
    pub(super) fn sources(&self, language: Language) -> impl Iterator<Item = &Source> {
        self.sources
            .iter()
            .filter(move |source| source.language == language)
    }

    pub(super) fn read(&self, path: &str) -> Result<String> {
        fs::read_to_string(self.root.join(path)).with_context(|| format!("cannot read {path}"))
    }

    /// Returns the nearest directory above `path` that has a file called `name`, or `None` if none has.
    pub(super) fn nearest<'a>(&self, path: &'a str, name: &str) -> Option<&'a str> {
        files::ancestors(path).find(|directory| self.paths.contains(&files::join(directory, name)))
    }

    /// Returns the cache directory for `name`, after letting `install` fill it unless an earlier run did so
    /// with the same `inputs`.
    pub(super) fn install(
        &self,
        name: &str,
        inputs: &str,
        install: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let directory = self.cache.join("installed").join(name.replace('/', "+"));
        let stamp = directory.join(".inputs");
        // Installations contain absolute paths, so a cache that was moved is stale.
        let inputs = format!("{}\n{inputs}", directory.display());
        if !fs::read_to_string(&stamp).is_ok_and(|installed| installed == inputs) {
            recreate(&directory)?;
            install(&directory).with_context(|| format!("cannot install the packages of {name}"))?;
            write(&stamp, inputs)?;
        }
        Ok(directory)
    }
}

/// Makes `directory` exist and be empty.
pub(super) fn recreate(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory).with_context(|| format!("cannot remove {}", directory.display()))?;
    }
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))
}

/// Writes a file, creating its directory if needed.
pub(super) fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, content))
        .with_context(|| format!("cannot write {}", path.display()))
}

pub(super) fn command(program: impl AsRef<OsStr>, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(directory).env("NO_COLOR", "1");
    // A Git hook exports these, and they would point Git at another repository than the one in `directory`.
    for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        command.env_remove(variable);
    }
    command
}

/// Runs a command and returns its standard output. Fails, quoting all output, unless it exits with 0.
pub(super) fn stdout(command: &mut Command) -> Result<String> {
    let output = output(command)?;
    ensure!(
        output.status.success(),
        "{} ended with {}:\n{}",
        command.get_program().display(),
        output.status,
        text(&output)
    );
    String::from_utf8(output.stdout)
        .with_context(|| format!("the output of {} is not UTF-8", command.get_program().display()))
}

/// Runs a tool. Returns `None` if it exits with 0, and otherwise its output. Fails if it cannot start or is
/// killed by a signal, since its output is then incomplete.
pub(super) fn run_tool(command: &mut Command) -> Result<Option<String>> {
    let output = output(command)?;
    if output.status.success() {
        return Ok(None);
    }
    let text = text(&output);
    ensure!(
        output.status.code().is_some() && !text.is_empty(),
        "{} ended with {}\n{text}",
        command.get_program().display(),
        output.status
    );
    Ok(Some(text))
}

/// Runs a command to its end, whatever its exit status.
pub(super) fn output(command: &mut Command) -> Result<Output> {
    command.output().with_context(|| {
        format!(
            "cannot start {}; install it and put it on the PATH",
            command.get_program().display()
        )
    })
}

/// Returns standard output followed by standard error.
pub(super) fn text(output: &Output) -> String {
    let bytes = [output.stdout.as_slice(), &output.stderr].concat();
    String::from_utf8_lossy(&bytes).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Result<Option<String>> {
        run_tool(command("sh", Path::new("/")).args(["-c", script]))
    }

    #[test]
    fn the_exit_status_decides_whether_output_is_a_finding() {
        assert_eq!(shell("echo fine").unwrap(), None);
        assert_eq!(shell("echo a; echo b >&2; exit 1").unwrap().unwrap(), "a\nb");
    }

    #[test]
    fn a_tool_that_is_missing_killed_or_fails_silently_is_an_error() {
        let missing = run_tool(&mut command("no-such-linter", Path::new("/"))).unwrap_err();
        assert!(missing.to_string().contains("cannot start no-such-linter"));
        assert!(shell("echo partial; kill -9 $$").is_err());
        assert!(shell("exit 3").is_err());
    }
}
