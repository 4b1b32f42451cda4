//! The machine under the numbers: what it is, whether it is quiet, how fast its disk is.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs::{self, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// What a reader of the results must know of the machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Machine {
    pub(crate) cores: usize,
    pub(crate) cpu: String,
    pub(crate) memory_gb: f64,
    pub(crate) kernel: String,
}

impl Machine {
    pub(crate) fn read() -> Self {
        let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let cpu = cpu
            .lines()
            .find_map(|line| line.strip_prefix("model name")?.split(": ").nth(1))
            .unwrap_or("unknown");
        let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let memory = memory
            .split_whitespace()
            .nth(1)
            .and_then(|kib| kib.parse::<f64>().ok())
            .unwrap_or(f64::NAN);
        Self {
            cores: thread::available_parallelism().map_or(0, usize::from),
            cpu: cpu.into(),
            memory_gb: (memory * 1024.0 / 1e9).round(),
            kernel: fs::read_to_string("/proc/sys/kernel/osrelease")
                .unwrap_or_default()
                .trim()
                .into(),
        }
    }
}

/// Returns the cores of the machine, also to a thread that is pinned.
fn all_cores() -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    stat.lines()
        .skip(1)
        .filter(|line| line.starts_with("cpu"))
        .count() as f64
}

/// Busy seconds of all cores since boot.
fn busy_seconds() -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let fields: Vec<f64> = stat
        .lines()
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .skip(1)
        .flat_map(str::parse)
        .collect();
    // All but idle and waiting for IO.
    let busy: f64 = fields
        .iter()
        .enumerate()
        .filter(|(index, _)| !matches!(index, 3 | 4))
        .map(|(_, ticks)| ticks)
        .sum();
    busy / rustix::param::clock_ticks_per_second() as f64
}

/// Waits until the machine is 95 % idle for two seconds; gives up after a minute and says how busy it was.
pub(crate) fn wait_until_quiet() -> f64 {
    let cores = all_cores();
    let mut share = 1.0;
    for _ in 0..30 {
        let (begin, before) = (Instant::now(), busy_seconds());
        thread::sleep(Duration::from_secs(2));
        share = (busy_seconds() - before) / begin.elapsed().as_secs_f64() / cores;
        if share < 0.05 {
            break;
        }
    }
    share
}

/// Watches how much CPU others than the contenders take.
pub(crate) struct Foreign {
    begin: Instant,
    busy: f64,
    own: f64,
}

impl Foreign {
    pub(crate) fn begin(own_cpu_seconds: f64) -> Self {
        Self {
            begin: Instant::now(),
            busy: busy_seconds(),
            own: own_cpu_seconds,
        }
    }

    /// Share of the machine that went elsewhere.
    pub(crate) fn share(&self, own_cpu_seconds: f64) -> f64 {
        let cores = all_cores();
        let others = (busy_seconds() - self.busy) - (own_cpu_seconds - self.own);
        (others / self.begin.elapsed().as_secs_f64() / cores).max(0.0)
    }
}

/// What the disk did just before a contender. Machines of one name differ tenfold in this, and so does one from hour to hour.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Probes {
    /// Median of 1,000 writes of 16 KiB with fdatasync over blocks already written, microseconds.
    pub(crate) sync_p50_us: f64,
    pub(crate) sync_p99_us: f64,
    /// One stream of large writes into a new file, each synced: about the most that anybody can acknowledge durably, MB/s.
    pub(crate) stream_mb_s: f64,
    /// One stream of large reads of that file, MB/s.
    pub(crate) read_mb_s: f64,
}

impl Probes {
    /// Tries the disk of a folder, and leaves nothing in it.
    pub(crate) fn take(folder: &Path) -> Result<Self> {
        let path = folder.join("probe");
        let (sync_p50_us, sync_p99_us) = sync_probe(&path)?;
        let (stream_mb_s, read_mb_s) = stream_probe(&path)?;
        fs::remove_file(&path)?;
        Ok(Self {
            sync_p50_us,
            sync_p99_us,
            stream_mb_s,
            read_mb_s,
        })
    }
}

/// Writes as the log does under a full load: 4 MiB at a time, out of huge pages and past the page cache where both are to be had.
/// Then reads it back. Returns both rates.
fn stream_probe(path: &Path) -> Result<(f64, f64)> {
    const WRITE_BYTES: usize = 4 << 20;
    const WRITES: usize = 256;
    let mut memory = memmap2::MmapMut::map_anon(WRITE_BYTES)?;
    let _ = memory.advise(memmap2::Advice::HugePage);
    memory.fill(3);
    let direct = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    let open = |flags| {
        OpenOptions::new()
            .read(true)
            .write(true)
            .truncate(true)
            .custom_flags(flags)
            .open(path)
    };
    let mut file = open(direct).or_else(|_| open(0))?;
    let bytes = (WRITES * WRITE_BYTES) as u64;
    let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes);
    let begin = Instant::now();
    for _ in 0..WRITES {
        file.write_all(&memory)?;
        file.sync_data()?;
    }
    let (written, begin) = (begin.elapsed(), Instant::now());
    file.rewind()?;
    for _ in 0..WRITES {
        file.read_exact(&mut memory)?;
    }
    let rate = |time: Duration| bytes as f64 / 1e6 / time.as_secs_f64();
    Ok((rate(written), rate(begin.elapsed())))
}

/// Returns the median and the p99, in microseconds.
fn sync_probe(path: &Path) -> Result<(f64, f64)> {
    let mut file = OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .open(path)
        .context("cannot write a probe")?;
    file.write_all(&vec![1; 1_000 * 16384])?;
    file.sync_all()?;
    file.seek(SeekFrom::Start(0))?;
    let mut times: Vec<f64> = Vec::new();
    for _ in 0..1_000 {
        let begin = Instant::now();
        file.write_all(&[2; 16384])?;
        file.sync_data()?;
        times.push(begin.elapsed().as_secs_f64() * 1e6);
    }
    times.sort_by(f64::total_cmp);
    Ok((times[500], times[990]))
}

/// Drops the page cache, and has the host back free memory.
pub(crate) fn level_the_field(gigabytes: usize) {
    // Only root may drop caches; elsewhere both sides meet the same full cache.
    let _ = fs::write("/proc/sys/vm/drop_caches", "3");
    back_memory(gigabytes);
}

/// Touches and frees memory, at most a third of the machine's. The host of a virtual machine takes free pages back, and a
/// write to the page cache then costs several times as much. All at once: a part that is freed first would be touched again.
pub(crate) fn back_memory(gigabytes: usize) {
    let third = (Machine::read().memory_gb * 1e9 / 3.0) as usize;
    if let Ok(mut memory) = memmap2::MmapMut::map_anon((gigabytes << 30).min(third)) {
        let _ = memory.advise(memmap2::Advice::HugePage);
        memory.iter_mut().step_by(4096).for_each(|byte| *byte = 1);
        std::hint::black_box(&memory);
    }
}

/// Returns the number in the line `field: number` of a process's file in `/proc`.
pub(crate) fn proc_number(pid: u32, file: &str, field: &str) -> Option<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    let rest = text
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// CPU time of this process.
pub(crate) fn own_cpu_seconds() -> f64 {
    crate::broker::cpu_seconds(std::process::id()).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_and_a_process_are_read_from_proc() {
        let pid = std::process::id();
        assert_eq!(proc_number(pid, "status", "Pid"), Some(pid.into()));
        let machine = Machine::read();
        assert!(machine.cores > 0 && machine.memory_gb > 0.0);
    }
}
