//! A child process that cannot outlive its owner, and bounded waits on it.

use std::net::TcpStream;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::log::Log;
use crate::wait::{TIMEOUT, Wait};

/// The time between two checks of a wait. It is also the resolution of measured start and stop times.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A child process that is killed when this value is dropped. It dereferences to its [`Child`].
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// What errors call the process.
    name: String,
    log: Option<Log>,
    timeout: Duration,
}

impl Process {
    /// Starts `command` with the standard streams that the caller set on it.
    ///
    /// # Errors
    /// Fails if the program cannot be started.
    pub fn spawn(command: &mut Command) -> Result<Process> {
        let name = command.get_program().display().to_string();
        Ok(Process {
            child: command.spawn().with_context(|| format!("cannot start {name}"))?,
            name,
            log: None,
            timeout: TIMEOUT,
        })
    }

    /// Starts `command` without input and records its output: appended to the file `log`, or in a temporary file
    /// if `log` is `None`. Errors call the process `name`.
    ///
    /// # Errors
    /// Fails if the log cannot be opened or the program cannot be started.
    pub fn spawn_logged(name: &str, command: &mut Command, log: Option<&Path>) -> Result<Process> {
        let log = Log::open(log)?;
        command
            .stdin(Stdio::null())
            .stdout(log.writer()?)
            .stderr(log.writer()?);
        let mut process = Process::spawn(command)?;
        process.name = name.to_owned();
        process.log = Some(log);
        Ok(process)
    }

    /// Sets the timeout of each wait. The default is 120 s.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Process {
        self.timeout = timeout;
        self
    }

    /// Returns what the process has written so far to standard output and standard error.
    ///
    /// # Errors
    /// Fails if the process was started by [`Process::spawn`], which records nothing.
    pub fn output(&self) -> Result<String> {
        let log = self.log.as_ref();
        let log = log.with_context(|| format!("the output of {} is not recorded", self.name))?;
        log.read()
            .with_context(|| format!("cannot read the output of {}", self.name))
    }

    /// Waits for a complete line of output that contains `text`, and returns the first such line.
    ///
    /// # Errors
    /// Fails if the process exits first or the timeout passes.
    #[track_caller]
    pub fn wait_for_line(&mut self, text: &str) -> Result<String> {
        self.wait_for(&format!("print a line with `{text}`"), |process| {
            let output = process.output()?;
            let mut lines = output
                .split_inclusive('\n')
                .filter_map(|line| line.strip_suffix('\n'));
            Ok(lines.find(|line| line.contains(text)).map(str::to_owned))
        })
    }

    /// Waits until `address` accepts TCP connections. A broker does that before it has recovered its data, and
    /// responds only afterwards.
    ///
    /// # Errors
    /// Fails if the process exits first or the timeout passes.
    #[track_caller]
    pub fn wait_until_listening(&mut self, address: &str) -> Result<()> {
        self.wait_for(&format!("listen on {address}"), |_| {
            Ok(TcpStream::connect(address).ok().map(drop))
        })
    }

    /// Waits until the process exits.
    ///
    /// # Errors
    /// Fails if the timeout passes.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        self.wait_for("exit", |process| Ok(process.child.try_wait()?))
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Fails if the exit status was already collected, because the id may then belong to another process.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_child(&self.child);
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), peek).map_err(|_| self.error("has already exited"))?;
        kill_process(pid, signal).with_context(|| format!("cannot send a signal to {}", self.name))
    }

    /// Sends SIGTERM and waits until the process exits.
    ///
    /// # Errors
    /// Fails if the process had already exited or the timeout passes.
    #[track_caller]
    pub fn stop(&mut self) -> Result<ExitStatus> {
        self.ensure_running()?;
        self.signal(Signal::TERM)?;
        self.wait_for_exit()
    }

    /// Sends SIGKILL and waits until the process is gone, so that its ports and data directory are free.
    ///
    /// # Errors
    /// Fails if the process had already exited: a crash must not pass for a kill.
    pub fn kill(&mut self) -> Result<()> {
        self.ensure_running()?;
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    fn ensure_running(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => Err(self.error(&format!("had already exited ({status})"))),
            None => Ok(()),
        }
    }

    /// Calls `check` until it returns a value. `action` completes "did not ..." in errors.
    #[track_caller]
    fn wait_for<T>(&mut self, action: &str, check: impl Fn(&mut Process) -> Result<Option<T>>) -> Result<T> {
        let wait = Wait::begin(format!("{} to {action}", self.name)).within(self.timeout);
        loop {
            // Both are read before the check, so that whatever the process did until then still counts.
            let exited = self.child.try_wait()?;
            let is_overdue = wait.remaining().is_zero();
            if let Some(value) = check(self)? {
                return Ok(value);
            }
            if let Some(status) = exited {
                return Err(self.error(&format!("exited ({status}) and did not {action}")));
            }
            if is_overdue {
                wait.abandon();
                return Err(self.error(&format!("did not {action} within {:?}", self.timeout)));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn error(&self, what: &str) -> anyhow::Error {
        match &self.log {
            Some(log) => anyhow!("{} {what}; {}", self.name, log.quote()),
            None => anyhow!("{} {what}", self.name),
        }
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls do nothing if the exit status was already collected.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
