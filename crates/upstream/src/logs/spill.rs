//! The disk tier of the cache: chunks of split partitions that memory had no room for.
//!
//! Members drift apart in a large backlog. With this tier the slower ones read from disk what the fastest has read from
//! Kafka. It is a ring in one file without a name, so it ends with the process. Every failure is just a miss.

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Mutex;

use anabranch_core::ids::{LogId, Offset};

use super::batches::Chunk;
use super::ranges::{Key, Lane, Ranges};
use crate::lock;

/// Smaller chunks are not kept, which bounds the index in memory.
const CHUNK_BYTES_MIN: usize = 16 << 10;

#[derive(Clone, Copy, Debug)]
struct Stored {
    /// Counted from the first byte ever written.
    position: u64,
    length: usize,
    crc: u32,
}

#[derive(Debug, Default)]
struct Index {
    chunks: Ranges<Stored>,
    /// In the order of writing.
    written: VecDeque<(u64, Key)>,
    end: u64,
    /// Counts the calls of [`Spill::forget`].
    epoch: u64,
}

impl Index {
    fn remove(&mut self, key: Key, position: u64) {
        if self
            .chunks
            .get(key)
            .is_some_and(|stored| stored.position == position)
        {
            self.chunks.remove(key);
        }
    }
}

#[derive(Debug)]
pub(super) struct Spill {
    file: File,
    capacity: u64,
    index: Mutex<Index>,
}

impl Spill {
    pub(super) fn open(directory: &Path, capacity: u64) -> std::io::Result<Self> {
        Ok(Self {
            // `tempfile_in` would leave the mode to the umask. This file has 0600, and loses its name at once.
            file: tempfile::NamedTempFile::new_in(directory)?.into_file(),
            capacity,
            index: Mutex::default(),
        })
    }

    /// Returns the size of the file.
    pub(super) fn bytes(&self) -> u64 {
        lock(&self.index).end.min(self.capacity)
    }

    /// Returns a value that [`Self::write`] needs, to be taken when the chunk is evicted.
    pub(super) fn epoch(&self) -> u64 {
        lock(&self.index).epoch
    }

    pub(super) fn covers(&self, lane: Lane, offset: Offset) -> bool {
        lock(&self.index).chunks.covering(lane, offset).is_some()
    }

    /// Keeps a chunk, unless a log was forgotten since `epoch`. Blocks on the disk.
    pub(super) fn write(&self, lane: Lane, chunk: &Chunk, epoch: u64) -> std::io::Result<()> {
        let length = chunk.bytes.len() as u64;
        let position = {
            let mut index = lock(&self.index);
            let is_kept = index.chunks.first_gap(lane, &chunk.offsets) >= chunk.offsets.end;
            if is_kept || chunk.bytes.len() < CHUNK_BYTES_MIN || length > self.capacity {
                return Ok(());
            }
            if index.end % self.capacity + length > self.capacity {
                index.end = index.end.next_multiple_of(self.capacity);
            }
            index.end += length;
            while let Some(&(position, key)) = index.written.front()
                && position + self.capacity < index.end
            {
                index.written.pop_front();
                index.remove(key, position);
            }
            let position = index.end - length;
            index.written.push_back((position, (lane, chunk.offsets.end)));
            position
        };
        self.file.write_all_at(&chunk.bytes, position % self.capacity)?;
        let stored = Stored {
            position,
            length: chunk.bytes.len(),
            crc: crc32c::crc32c(&chunk.bytes),
        };
        let mut index = lock(&self.index);
        if index.epoch == epoch && position + self.capacity >= index.end {
            index.chunks.insert(lane, &chunk.offsets, stored);
        }
        Ok(())
    }

    /// Reads consecutive chunks from an offset on, until they have `bytes_max` bytes. Blocks on the disk.
    pub(super) fn read(&self, lane: Lane, mut offset: Offset, bytes_max: usize) -> Vec<Chunk> {
        let (mut chunks, mut total) = (Vec::new(), 0);
        while total < bytes_max {
            let found = lock(&self.index)
                .chunks
                .covering(lane, offset)
                .map(|(offsets, stored)| (offsets, *stored));
            let Some((offsets, stored)) = found else { break };
            let mut bytes = vec![0; stored.length];
            let read = self
                .file
                .read_exact_at(&mut bytes, stored.position % self.capacity);
            // The ring may have overwritten it meanwhile.
            if read.is_err() || crc32c::crc32c(&bytes) != stored.crc {
                lock(&self.index).remove((lane, offsets.end), stored.position);
                break;
            }
            (offset, total) = (offsets.end, total + bytes.len());
            chunks.push(Chunk {
                offsets,
                bytes: bytes.into(),
            });
        }
        chunks
    }

    pub(super) fn forget(&self, log: LogId, is_truncated: bool) {
        let mut index = lock(&self.index);
        index.chunks.forget(log);
        index.epoch += u64::from(is_truncated);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LANE: Lane = Lane {
        log: LogId(1),
        is_unstable: false,
    };

    fn chunk(number: u8) -> Chunk {
        Chunk {
            offsets: i64::from(number)..i64::from(number) + 1,
            bytes: vec![number; 30_000].into(),
        }
    }

    #[test]
    fn the_ring_keeps_the_newest_chunks_and_a_corrupt_one_is_a_miss() {
        let directory = tempfile::tempdir().unwrap();
        let spill = Spill::open(directory.path(), 100_000).unwrap();
        (0..5).for_each(|number| spill.write(LANE, &chunk(number), 0).unwrap());
        assert_eq!(spill.read(LANE, 1, usize::MAX), []);
        assert_eq!(spill.read(LANE, 2, usize::MAX), [chunk(2), chunk(3), chunk(4)]);
        assert!(spill.file.metadata().unwrap().len() <= 100_000);
        spill.file.write_all_at(&[9], 5).unwrap();
        assert_eq!(spill.read(LANE, 2, usize::MAX), [chunk(2)]);
        assert!(!spill.covers(LANE, 3));
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_chunk_from_before_a_truncation_is_not_kept() {
        let directory = tempfile::tempdir().unwrap();
        let spill = Spill::open(directory.path(), 100_000).unwrap();
        let epoch = spill.epoch();
        spill.forget(LANE.log, true);
        spill.write(LANE, &chunk(0), epoch).unwrap();
        assert!(!spill.covers(LANE, 0));
    }
}
