//! What a running process holds, as `/proc` shows it.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::machine::proc_number;

/// One process at one moment.
pub(super) struct Usage {
    pid: u32,
    /// The entries of `/proc/PID/fd`.
    open: Vec<PathBuf>,
}

impl Usage {
    pub(super) fn of(pid: u32) -> Result<Self> {
        let entries = fs::read_dir(format!("/proc/{pid}/fd")).context("the broker has ended")?;
        let open = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
        Ok(Self { pid, open })
    }

    /// Returns the space below its data directory, and that of its files without a name.
    pub(super) fn disk_mb(&self, data: &Path) -> f64 {
        // The spill has no name, and neither has a deleted segment that is still open.
        let files = self.open.iter().flat_map(fs::metadata);
        let nameless: u64 = files
            .filter(|file| file.nlink() == 0)
            .map(|file| file.blocks())
            .sum();
        (blocks(data) + nameless) as f64 * 512.0 / 1e6
    }

    pub(super) fn descriptors(&self) -> f64 {
        self.open.len() as f64
    }

    /// Counts its IPv4 connections to a port.
    pub(super) fn connections_to(&self, port: u16) -> Result<f64> {
        let targets = BTreeSet::from_iter(self.open.iter().flat_map(fs::read_link));
        let table = fs::read_to_string(format!("/proc/{}/net/tcp", self.pid))?;
        let ending = format!(":{port:04X}");
        let is_counted = |line: &&str| match Vec::from_iter(line.split_whitespace())[..] {
            [_, _, remote, _, _, _, _, _, _, inode, ..] => {
                remote.ends_with(&ending) && targets.contains(Path::new(&format!("socket:[{inode}]")))
            }
            _ => false,
        };
        Ok(table.lines().filter(is_counted).count() as f64)
    }
}

/// Returns a process's anonymous memory. Pages of the binary do not count: the kernel loads and drops them as it likes.
pub(super) fn memory_mb(pid: u32) -> Result<f64> {
    let kib = |field| proc_number(pid, "status", field).context("the broker has ended");
    Ok((kib("RssAnon")? + kib("VmSwap")?) * 1024.0 / 1e6)
}

/// The least memory that a process has had in the last minute. Snapshots and reads take tens of MB for some seconds.
pub(super) struct MemoryFloor(Arc<Mutex<VecDeque<f64>>>);

impl MemoryFloor {
    const SECONDS: usize = 60;

    /// Reads the memory every second, until the process ends or this value is dropped.
    pub(super) fn watch(pid: u32) -> Self {
        let readings = Arc::new(Mutex::new(VecDeque::new()));
        let shared = Arc::downgrade(&readings);
        thread::spawn(move || {
            while let (Some(readings), Ok(memory_mb)) = (shared.upgrade(), memory_mb(pid)) {
                let mut readings = readings.lock().unwrap_or_else(PoisonError::into_inner);
                readings.push_front(memory_mb);
                readings.truncate(Self::SECONDS);
                drop(readings);
                thread::sleep(Duration::from_secs(1));
            }
        });
        Self(readings)
    }

    pub(super) fn memory_mb(&self) -> Result<f64> {
        let readings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let least = readings.iter().copied().reduce(f64::min);
        least.context("the memory has not been read")
    }
}

/// Returns the blocks of 512 bytes below a path. A file that is deleted meanwhile has none.
pub(super) fn blocks(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| blocks(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_open_connections_to_the_port_are_counted() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let count = || {
            let usage = Usage::of(std::process::id()).unwrap();
            usage.connections_to(address.port()).unwrap()
        };
        let mut streams = Vec::from_iter((0..3).map(|_| TcpStream::connect(address).unwrap()));
        assert_eq!(count(), 3.0);
        streams.pop();
        assert_eq!(count(), 2.0);
    }
}
