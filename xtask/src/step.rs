//! Paths of the workspace, and running commands in it.

use anyhow::{Context, Result, ensure};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Settings that make builds cheaper. A variable that the user has set is left as it is.
const ENVIRONMENT: [(&str, &str); 4] = [
    // No optimisation and no debug information. All Go builds use these flags, so they share the standard library.
    ("GOFLAGS", "'-gcflags=all=-N -l -dwarf=false' -ldflags=-w"),
    // Go's compiler runs for seconds and has memory to spare, so it can collect garbage less often.
    ("GOGC", "400"),
    // rustc's allocator, jemalloc, then uses huge pages and keeps freed memory: 6 % less CPU time.
    ("MALLOC_CONF", "thp:always,metadata_thp:always,dirty_decay_ms:-1"),
    // Maven ends before the JVM's optimising compiler pays back.
    ("MAVEN_OPTS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"),
];

/// Prints one line of the task's own report.
#[expect(clippy::print_stdout, reason = "the report of a developer task is its output")]
pub(crate) fn say(line: &str) {
    println!("{line}");
}

/// The root of the workspace, whatever folder the task was started in.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .map_or_else(PathBuf::new, Path::to_path_buf)
}

/// Where Cargo builds.
pub(crate) fn target() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Returns where set-up puts the tools that it does not install system-wide.
pub(crate) fn tools_directory() -> PathBuf {
    root().join(".cache/tools")
}

/// Returns a command that starts in the root of the workspace and has those tools first on its `PATH`.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut path = tools_directory().join("bin").into_os_string();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    let mut command = Command::new(program);
    command.current_dir(root()).env("PATH", path);
    command.envs(
        ENVIRONMENT
            .into_iter()
            .filter(|(name, _)| std::env::var_os(name).is_none()),
    );
    // `cargo run` describes xtask in these. The build script of ring watches them, so Cargo would rebuild ring and all
    // that uses it whenever a command from a shell and one from here take turns.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Runs a command to its end; an error if it cannot start or does not exit with 0.
pub(crate) fn finish(command: &mut Command) -> Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let status = command
        .status()
        .with_context(|| format!("cannot start {program}; is it installed?"))?;
    let args: Vec<_> = command.get_args().map(OsStr::to_string_lossy).collect();
    ensure!(
        status.success(),
        "`{program} {}` ended with {status}",
        args.join(" ")
    );
    Ok(())
}

/// Runs a program in the root of the workspace; an error if it cannot start or does not exit with 0.
pub(crate) fn run<S: AsRef<OsStr>>(program: &str, args: &[S]) -> Result<()> {
    run_in(&root(), program, args)
}

/// As [`run`], in another folder.
pub(crate) fn run_in<S: AsRef<OsStr>>(folder: &Path, program: &str, args: &[S]) -> Result<()> {
    finish(command(program).args(args).current_dir(folder))
}

/// Runs Cargo with these arguments, which are separated by spaces.
pub(crate) fn cargo(args: &str) -> Result<()> {
    finish(command("cargo").args(args.split(' ')))
}

/// Returns the output of `rustc --print WHAT`.
pub(crate) fn rustc_print(what: &str) -> Result<String> {
    let output = command("rustc")
        .args(["--print", what])
        .output()
        .context("cannot start rustc")?;
    ensure!(
        output.status.success(),
        "`rustc --print {what}` ended with {}",
        output.status
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
