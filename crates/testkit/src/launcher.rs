//! Builds and starts the `anabranch serve` command.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::port::Port;
use crate::process::Process;
use crate::wait::TIMEOUT;

/// Part of the JSON line that a broker prints when it has recovered its data and serves clients.
pub const READY: &str = r#""event":"started""#;

/// Prefixes of the environment variables that configure the broker and the CLI.
const SETTING_PREFIXES: [&str; 2] = ["ANABRANCH_", "KAFKA_"];

/// Returns a command for `program` that inherits no `ANABRANCH_*` or `KAFKA_*` variable, so that the settings of
/// the developer's shell do not change a result.
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if SETTING_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) {
            command.env_remove(&name);
        }
    }
    command
}

/// Starts a broker, any number of times, on one data directory and one pair of loopback ports.
#[derive(Debug)]
pub struct Launcher {
    /// The wrapper's words, if any, and then the binary.
    program: Vec<OsString>,
    data: PathBuf,
    kafka: Port,
    http: Port,
    args: Vec<OsString>,
    log: Option<PathBuf>,
    timeout: Duration,
}

impl Launcher {
    /// Reserves the ports for a broker that runs `binary` on the directory `data`. The broker creates the directory
    /// if it is missing, and the launcher never removes it.
    ///
    /// # Errors
    /// Fails if a port cannot be reserved.
    pub fn new(binary: impl AsRef<OsStr>, data: impl AsRef<Path>) -> Result<Launcher> {
        Ok(Launcher {
            program: vec![binary.as_ref().to_owned()],
            data: data.as_ref().to_owned(),
            kafka: Port::reserve()?,
            http: Port::reserve()?,
            args: Vec::new(),
            log: None,
            timeout: TIMEOUT,
        })
    }

    /// Adds arguments of `anabranch serve`. The launcher itself passes `--format`, `--listen`, `--http` and `--data`.
    #[must_use]
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<OsString>>) -> Launcher {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Adds a broker setting, as `--set name=value` does.
    #[must_use]
    pub fn set(self, name: &str, value: &str) -> Launcher {
        self.args(["--set", &format!("{name}={value}")])
    }

    /// Runs the broker through another command, such as `taskset -c 0`. That command must `exec` the broker, so
    /// that signals reach it.
    #[must_use]
    pub fn wrapper(mut self, words: impl IntoIterator<Item = impl Into<OsString>>) -> Launcher {
        self.program.splice(..0, words.into_iter().map(Into::into));
        self
    }

    /// Appends the output of every start to this file. By default each start has a temporary file.
    #[must_use]
    pub fn log(mut self, path: impl Into<PathBuf>) -> Launcher {
        self.log = Some(path.into());
        self
    }

    /// Sets the timeout of each wait on the broker. The default is 120 s.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Launcher {
        self.timeout = timeout;
        self
    }

    /// Returns the Kafka listener's address as `127.0.0.1:PORT`.
    pub fn kafka(&self) -> &str {
        self.kafka.address()
    }

    /// Returns the HTTP listener's address as `127.0.0.1:PORT`.
    pub fn http(&self) -> &str {
        self.http.address()
    }

    /// Returns the HTTP listener's address as `http://127.0.0.1:PORT`.
    pub fn http_url(&self) -> String {
        format!("http://{}", self.http())
    }

    /// Returns the data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Starts the broker and waits until it has recovered its data and serves clients.
    ///
    /// # Errors
    /// Fails with the broker's output if it exits first or the timeout passes.
    #[track_caller]
    pub fn start(&self) -> Result<Process> {
        let mut process = self.spawn()?;
        process.wait_for_line(READY)?;
        Ok(process)
    }

    /// Starts the broker and returns at once, for callers that time the start or wait in their own way.
    ///
    /// # Errors
    /// Fails if the log cannot be opened or the program cannot be started.
    pub fn spawn(&self) -> Result<Process> {
        let mut command = clean_command(&self.program[0]);
        command
            .args(&self.program[1..])
            .args(["serve", "--format", "json"])
            .args(["--listen", self.kafka(), "--http", self.http()])
            .arg("--data")
            .arg(&self.data)
            .args(&self.args);
        let process = Process::spawn_logged("the broker", &mut command, self.log.as_deref())?;
        Ok(process.timeout(self.timeout))
    }
}
