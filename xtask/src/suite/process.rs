//! A step as a child process: its log, its times, and stopping it with everything that it started.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Instant;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};

/// The unit of CPU times in `/proc`, on every Linux architecture that Rust supports.
const TICKS_PER_SECOND: u64 = 100;

/// A process tree deeper than this is not followed further.
const DEPTH_MAX: usize = 64;

/// A running step. Dropping it kills the step and all its descendants.
pub(super) struct Process {
    child: Child,
    pub(super) log: PathBuf,
    pub(super) started: Instant,
}

impl Process {
    /// Starts the command with both of its outputs going to `log`.
    pub(super) fn start(command: &mut Command, log: &Path) -> Result<Process> {
        let file = File::create(log).with_context(|| format!("cannot create {}", log.display()))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .with_context(|| format!("cannot start {command:?}"))?;
        Ok(Process {
            child,
            log: log.to_owned(),
            started: Instant::now(),
        })
    }

    /// Returns the exit status and the CPU seconds of the step and its descendants, or `None` while it runs.
    pub(super) fn ended(&mut self) -> Result<Option<(ExitStatus, u64)>> {
        let before = ticks_of_ended_children();
        let status = self.child.try_wait()?;
        Ok(status.map(|status| (status, (ticks_of_ended_children() - before) / TICKS_PER_SECOND)))
    }

    pub(super) fn output(&self) -> String {
        match fs::read(&self.log) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) => format!("cannot read {}: {error}", self.log.display()),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            kill_tree(Pid::from_child(&self.child));
            let _ = self.child.wait();
        }
    }
}

/// Kills a process and its descendants. A process group would miss some: brokers and browsers start their own.
fn kill_tree(root: Pid) {
    let (mut tree, mut generation) = (Vec::new(), vec![root]);
    for _ in 0..DEPTH_MAX {
        // A stopped process starts no further child. An error means that it has ended already.
        for pid in &generation {
            let _ = kill_process(*pid, Signal::STOP);
        }
        tree.append(&mut generation);
        generation = processes()
            .filter(|(pid, parent)| tree.contains(parent) && !tree.contains(pid))
            .map(|(pid, _)| pid)
            .collect();
        if generation.is_empty() {
            break;
        }
    }
    for pid in tree {
        let _ = kill_process(pid, Signal::KILL);
    }
}

/// Lists every process with its parent.
fn processes() -> impl Iterator<Item = (Pid, Pid)> {
    let pid = |text: &str| Pid::from_raw(text.parse().ok()?);
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .filter_map(move |entry| {
            let name = entry.ok()?.file_name().into_string().ok()?;
            Some((pid(&name)?, pid(stat(&name).get(1)?)?))
        })
}

fn ticks_of_ended_children() -> u64 {
    // `cutime` and `cstime`.
    stat("self")
        .iter()
        .skip(13)
        .take(2)
        .filter_map(|ticks| ticks.parse::<u64>().ok())
        .sum()
}

/// Returns the fields of `/proc/PROCESS/stat` after the name, starting with the state; none if the process is gone.
fn stat(process: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let fields = text.rsplit_once(')').map_or("", |(_, fields)| fields);
    fields.split_whitespace().map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn start(name: &str, script: &str) -> Process {
        let log = std::env::temp_dir().join(format!("xtask-{name}-{}.log", std::process::id()));
        Process::start(Command::new("sh").args(["-c", script]), &log).unwrap()
    }

    fn until<T>(mut poll: impl FnMut() -> Option<T>) -> T {
        let polled = (0..6000).find_map(|_| {
            std::thread::sleep(Duration::from_millis(10));
            poll()
        });
        polled.expect("it did not happen within a minute")
    }

    #[test]
    fn both_outputs_and_the_exit_code_are_kept() {
        let mut process = start("output", "echo out; echo err >&2; exit 3");
        let (status, _) = until(|| process.ended().unwrap());
        assert_eq!(
            (status.code(), process.output().as_str()),
            (Some(3), "out\nerr\n")
        );
        fs::remove_file(&process.log).unwrap();
    }

    #[test]
    fn dropping_a_step_kills_a_descendant_in_another_session() {
        let process = start("tree", "(setsid sh -c 'echo $$; exec sleep 300' & wait) & wait");
        let pid = until(|| process.output().strip_suffix('\n').map(String::from));
        let is_alive = || stat(&pid).first().is_some_and(|state| state != "Z");
        assert!(is_alive());
        fs::remove_file(&process.log).unwrap();
        drop(process);
        until(|| (!is_alive()).then_some(()));
    }
}
