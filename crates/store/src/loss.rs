//! Records that were acknowledged and whose files are missing: what a start reports, and what the operator has accepted.

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;

use anabranch_ids::{LogId, Offset};

use crate::disk::Disk;
use crate::error::OpenError;
use crate::layout::Layout;
use crate::snapshot::{read_file, write_file};

/// Most lines of one kind in the message of a rejected start.
const LINES_MAX: usize = 20;

/// A partition as the owner's state describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The log that stores it.
    pub log: LogId,
    /// The name of its topic.
    pub topic: String,
    /// Its index in the topic.
    pub index: i32,
    /// From its log start offset to its end offset: all of these must be stored.
    pub offsets: Range<Offset>,
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// What is missing from a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// The data directory.
    pub directory: PathBuf,
    /// Numbers of absent segments that may have held the records. Retention may have deleted some of them.
    pub segments: Vec<RangeInclusive<u64>>,
    /// Compacted offsets, by log, whose clean files are absent.
    pub clean_files: Vec<(LogId, Range<Offset>)>,
    /// Offsets that the state knows of and no segment holds.
    pub holes: Vec<(Partition, Range<Offset>)>,
    /// Set if the log itself breaks off, so that whatever was written later is unknown.
    pub cutoff: Option<Cutoff>,
}

/// The point at which the write-ahead log breaks off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cutoff {
    /// The last entry that can be replayed.
    pub lsn: u64,
    /// The number of the first segment that is missing after that entry.
    pub segment: u64,
    /// The partitions at that entry.
    pub partitions: Vec<Partition>,
    /// Later segments and clean files, which cannot be used without the missing ones.
    pub stranded: Vec<PathBuf>,
}

impl Loss {
    /// Returns the names of the missing files, one text for each range of them.
    pub fn files(&self) -> Vec<String> {
        let layout = Layout::new(&self.directory);
        let name = |seq: u64| layout.segment(seq).display().to_string();
        let ranges = self
            .segments
            .iter()
            .map(|range| match (*range.start(), *range.end()) {
                (first, last) if first == last => name(first),
                (first, last) => format!("one or more of {} to {last:016x}.seg", name(first)),
            });
        let clean = self.clean_files.iter().map(|(log, offsets)| {
            let files = layout.clean.join(format!("{:016x}-*.seg", log.0));
            format!(
                "{} for offsets {} to {}",
                files.display(),
                offsets.start,
                offsets.end - 1
            )
        });
        let is_segment = |path: &&PathBuf| path.starts_with(&layout.wal);
        let cutoff = self
            .cutoff
            .iter()
            .map(|cutoff| match cutoff.stranded.iter().find(is_segment) {
                Some(next) => format!(
                    "{} and any others before {}, or a snapshot that covers them",
                    name(cutoff.segment),
                    next.display()
                ),
                None => format!("{} and any later segments", name(cutoff.segment)),
            });
        ranges.chain(clean).chain(cutoff).collect()
    }

    /// Returns the missing offsets, one text for each range of them.
    pub fn offsets(&self) -> Vec<String> {
        let holes = self
            .holes
            .iter()
            .map(|(partition, hole)| format!("{partition}: offsets {} to {}", hole.start, hole.end - 1));
        let ends = self.cutoff.iter().flat_map(|cutoff| &cutoff.partitions);
        let ends =
            ends.map(|partition| format!("{partition}: any offsets from {} on", partition.offsets.end));
        holes.chain(ends).collect()
    }
}

fn list(f: &mut fmt::Formatter<'_>, heading: &str, lines: &[String]) -> fmt::Result {
    if !lines.is_empty() {
        writeln!(f, "{heading}:")?;
    }
    for line in lines.iter().take(LINES_MAX) {
        writeln!(f, "  {line}")?;
    }
    if lines.len() > LINES_MAX {
        writeln!(f, "  and {} more", lines.len() - LINES_MAX)?;
    }
    Ok(())
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = self.directory.display();
        writeln!(f, "files are missing from the data directory {directory}")?;
        list(f, "Missing files", &self.files())?;
        list(f, "Missing records", &self.offsets())?;
        if let Some(cutoff) = &self.cutoff {
            let lsn = cutoff.lsn;
            writeln!(
                f,
                "Any topic changes and offset commits after log entry {lsn} are missing too."
            )?;
            let stranded: Vec<_> = cutoff
                .stranded
                .iter()
                .map(|path| path.display().to_string())
                .collect();
            list(f, "Later files that cannot be used without them", &stranded)?;
        }
        write!(
            f,
            "Restore the files or the whole directory from a backup. `anabranch verify {directory}` lists \
             everything; to go on without these records, run `anabranch accept-loss {directory}`"
        )
    }
}

/// Returns the parts of `wanted` that none of `held` covers. `held` is sorted by start.
pub(crate) fn uncovered(
    wanted: &Range<Offset>,
    held: impl IntoIterator<Item = Range<Offset>>,
) -> Vec<Range<Offset>> {
    let mut holes = Vec::new();
    let mut next = wanted.start;
    for range in held.into_iter().chain(std::iter::once(wanted.end..wanted.end)) {
        let upto = range.start.min(wanted.end);
        if next < upto {
            holes.push(next..upto);
        }
        next = next.max(range.end);
    }
    holes
}

/// The file `LOST`: offsets that the operator has decided to go on without.
#[derive(Debug, Default)]
pub(crate) struct Accepted {
    /// Sorted by log, then by first offset.
    ranges: Vec<(LogId, Range<Offset>)>,
}

impl Accepted {
    /// Reads the file; empty if there is none.
    pub(crate) fn load(disk: &dyn Disk, layout: &Layout) -> Result<Accepted, OpenError> {
        let file = layout.lost();
        match read_file(disk, &file) {
            Ok(bytes) => Accepted::decode(&bytes).ok_or_else(|| OpenError::Damaged {
                file,
                position: 0,
                what: "its checksum does not match".to_owned(),
            }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Accepted::default()),
            Err(error) => Err(OpenError::from_io(&file, "read", error)),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Accepted> {
        let range = |line: &str| {
            let mut words = line.split(' ');
            let log = LogId(words.next()?.parse().ok()?);
            Some((log, words.next()?.parse().ok()?..words.next()?.parse().ok()?))
        };
        let text = std::str::from_utf8(bytes).ok()?;
        let accepted = Accepted {
            ranges: text.lines().filter_map(range).collect(),
        };
        (accepted.encode() == text).then_some(accepted)
    }

    fn encode(&self) -> String {
        let lines = self
            .ranges
            .iter()
            .map(|(log, range)| format!("{} {} {}\n", log.0, range.start, range.end));
        let body: String = lines.collect();
        format!("{body}crc32c={:08x}\n", crc32c::crc32c(body.as_bytes()))
    }

    /// Adds the holes of a loss and replaces the file, atomically and durably.
    pub(crate) fn store(mut self, disk: &dyn Disk, layout: &Layout, loss: &Loss) -> Result<(), OpenError> {
        let holes = loss.holes.iter();
        self.ranges
            .extend(holes.map(|(partition, hole)| (partition.log, hole.clone())));
        self.ranges.sort_by_key(|(log, range)| (*log, range.start));
        let file = layout.lost();
        write_file(disk, &file, &[self.encode().as_bytes()])
            .map_err(|error| OpenError::from_io(&file, "write", error))
    }

    /// Returns the accepted ranges of a log, sorted by start.
    pub(crate) fn of(&self, log: LogId) -> impl Iterator<Item = Range<Offset>> + '_ {
        let first = self.ranges.partition_point(|(other, _)| *other < log);
        self.ranges[first..]
            .iter()
            .take_while(move |(other, _)| *other == log)
            .map(|(_, range)| range.clone())
    }
}
