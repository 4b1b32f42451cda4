//! Background IO that makes way for commits. A sync of the log waits for the requests that the disk has been given, so
//! while commits go on, those of others are small and have rests between them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::disk::DiskFile;

/// Bytes of a request while commits go on.
const PACED_BYTES: usize = 128 << 10;

/// Such a request is followed by a rest this many times as long.
const REST_FACTOR: u32 = 3;

/// Short, since a commit that needs the next segment waits for the end of a rest.
const REST_MAX: Duration = Duration::from_millis(2);

/// Commits count as going on for so long after the last one.
const PACED_FOR: Duration = Duration::from_millis(50);

/// What the log has written.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    /// Bytes of commit groups since the store was opened.
    pub(super) bytes: AtomicU64,
    /// Whether the store has threads. Without them nothing is committed during a rest.
    pub(super) has_threads: AtomicBool,
}

/// The size and the rests of one task's requests. The default has neither limit nor rests.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    commits: Arc<Commits>,
    /// The task makes way only while it moves at least so many bytes for each that is committed.
    lead: u64,
    committed_bytes: u64,
    committed_at: Option<Instant>,
    /// The most that the previous request could move.
    request_bytes: usize,
}

impl Pace {
    pub(super) fn new(commits: &Arc<Commits>, lead: u64) -> Self {
        Self {
            commits: Arc::clone(commits),
            lead,
            ..Self::default()
        }
    }

    /// Makes one request. `request` is told the most bytes that it should move, `bytes_max` or fewer.
    pub(crate) fn request<T>(&mut self, bytes_max: usize, request: impl FnOnce(usize) -> T) -> T {
        if !self.commits.has_threads.load(Ordering::Relaxed) {
            return request(bytes_max);
        }
        let began = Instant::now();
        let is_paced = self.choose(began, self.commits.bytes.load(Ordering::Relaxed), bytes_max);
        let result = request(self.request_bytes.min(bytes_max));
        if is_paced {
            std::thread::sleep((began.elapsed() * REST_FACTOR).min(REST_MAX));
        }
        result
    }

    /// Writes whole blocks, in as many requests as that takes.
    pub(crate) fn write_at(
        &mut self,
        file: &dyn DiskFile,
        mut bytes: &[u8],
        mut position: u64,
    ) -> io::Result<()> {
        while !bytes.is_empty() {
            let len = self.request(bytes.len(), |len| {
                file.write_at(&bytes[..len], position).map(|()| len)
            })?;
            (bytes, position) = (&bytes[len..], position + len as u64);
        }
        Ok(())
    }

    /// Sizes the next request, and returns whether it makes way.
    fn choose(&mut self, now: Instant, committed_bytes: u64, bytes_max: usize) -> bool {
        let since = committed_bytes - std::mem::replace(&mut self.committed_bytes, committed_bytes);
        if since > 0 {
            self.committed_at = Some(now);
        }
        let is_ahead = since.saturating_mul(self.lead) <= self.request_bytes as u64;
        let is_paced = is_ahead && self.committed_at.is_some_and(|at| now - at < PACED_FOR);
        self.request_bytes = if is_paced { PACED_BYTES } else { bytes_max };
        is_paced
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::{Access, Disk};
    use crate::sim_disk::SimDisk;

    const MIB: usize = 1 << 20;

    /// Returns the sizes of requests that are made so many milliseconds after the start, each after so many more bytes
    /// were committed.
    fn sizes(lead: u64, steps: &[(u64, u64)]) -> Vec<usize> {
        let (mut pace, start, mut committed) = (Pace::new(&Arc::default(), lead), Instant::now(), 0);
        let size = |(ms, bytes): &(u64, u64)| {
            committed += bytes;
            pace.choose(start + Duration::from_millis(*ms), committed, MIB);
            pace.request_bytes
        };
        steps.iter().map(size).collect()
    }

    #[test]
    fn requests_are_small_while_commits_go_on() {
        let steps = [(0, 0), (2, 4_096), (51, 0), (52, 0)];
        assert_eq!(sizes(2, &steps), [MIB, PACED_BYTES, PACED_BYTES, MIB]);
    }

    #[test]
    fn a_task_that_must_keep_ahead_of_commits_does_not_make_way_for_a_heavy_load() {
        let steps = [(0, 0), (2, 4_096), (4, 100_000), (6, 600_000), (8, 100_000)];
        assert_eq!(sizes(2, &steps), [MIB, PACED_BYTES, MIB, MIB, PACED_BYTES]);
        assert_eq!(sizes(0, &steps)[1..], [PACED_BYTES; 4]);
    }

    #[test]
    fn a_write_in_several_requests_puts_each_byte_in_its_place() {
        let commits = Arc::new(Commits {
            bytes: 1.into(),
            has_threads: true.into(),
        });
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new("/data")).unwrap();
        let file = disk.create(Path::new("/data/file"), Access::Write).unwrap();
        let bytes: Vec<u8> = (0..2 * PACED_BYTES + 4_096).map(|at| (at % 251) as u8).collect();
        Pace::new(&commits, 0).write_at(&*file, &bytes, 4_096).unwrap();
        let mut read = vec![0; bytes.len()];
        file.read_at(&mut read, 4_096).unwrap();
        assert_eq!(read, bytes);
    }
}
