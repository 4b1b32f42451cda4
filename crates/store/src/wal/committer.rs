//! Writes the queue to the log, group by group. A thread calls [`Committer::run_once`] in a loop; tests and simulations
//! call it themselves, and get one group for each call.
//!
//! The order within a commit: write, sync, then index and cache, then the committed number, then the listener. So whoever
//! learns of a commit can read it, and nobody can read what is not committed.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use anabranch_ids::Lsn;
use bytes::Bytes;

use super::overlap::DiskThread;
use super::plan::{GroupContent, GroupPlan};
use super::prepare::{Prepared, Wanted};
use super::writer::GroupWriter;
use super::{Entry, leftovers};
use crate::buffer::Buffer;
use crate::disk::DiskFile;
use crate::error::is_out_of_space;
use crate::format::footer::{FooterBuilder, Trailer, footer_bytes};
use crate::format::group::{FLAG_CLEAN_CLOSE, GroupHeader};
use crate::format::{BLOCK_BYTES, whole_blocks};
use crate::options::Durability;
use crate::segment::Segment;
use crate::shared::{Commit, Event, Shared};

/// What one step of the committer did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing was queued.
    Idle,
    /// A group was committed.
    Committed,
    /// There is no room and no next segment; what is queued stays queued.
    Full,
    /// The store takes no more writes.
    Poisoned,
}

/// Where the log ends.
pub(crate) struct Tail {
    pub(crate) segment: Arc<Segment>,
    pub(crate) file: Arc<dyn DiskFile>,
    /// Where the next group goes.
    pub(crate) position: u64,
    pub(crate) first_lsn: u64,
    pub(crate) last_lsn: u64,
    /// Everything up to here is known to be on stable storage.
    pub(crate) durable_lsn: u64,
    pub(crate) group_seq: u64,
    pub(crate) group_crc: u32,
    /// The last group that is not in this segment, or was there before this start, and where it ends.
    pub(crate) counted_from: (u64, u64),
}

/// Below this mean length of groups it pays to fill the next segment with zeros ahead of time.
const SMALL_GROUP_BYTES: u64 = 256 << 10;

impl Tail {
    fn has_small_groups(&self) -> bool {
        let (groups, bytes) = (
            self.group_seq - self.counted_from.0,
            self.position - self.counted_from.1,
        );
        bytes < groups.saturating_mul(SMALL_GROUP_BYTES)
    }
}

/// From this fraction of the largest group on, groups are written by a second thread ([`super::overlap`]).
const OVERLAP_DIVISOR: usize = 4;

/// A group that is ready to be written.
struct Group {
    bytes: Bytes,
    /// The memory that `bytes` occupies.
    capacity: usize,
    /// Its entries' bytes, as the queue counts them.
    entry_bytes: usize,
    crc: u32,
    last_lsn: u64,
    content: GroupContent,
}

/// The only writer of the log.
pub(crate) struct Committer {
    shared: Arc<Shared>,
    pending: VecDeque<Entry>,
    tail: Tail,
}

/// An IO error, and what was being done.
pub(crate) struct Failure {
    action: &'static str,
    source: io::Error,
}

fn failed(action: &'static str) -> impl FnOnce(io::Error) -> Failure {
    move |source| Failure { action, source }
}

/// Writes a footer at the end of a file and gives the summaries with their places.
pub(crate) fn write_footer(
    builder: FooterBuilder,
    trailer: Trailer,
    file: &dyn DiskFile,
    file_bytes: u64,
) -> io::Result<Vec<crate::format::footer::Summary>> {
    let mut footer = Buffer::zeroed(builder.bytes());
    let summaries = builder.finish(trailer, file_bytes, footer.as_mut_slice());
    file.write_at(footer.as_slice(), file_bytes - footer.as_slice().len() as u64)?;
    Ok(summaries)
}

impl Committer {
    pub(crate) fn new(shared: Arc<Shared>, tail: Tail) -> Self {
        Committer {
            shared,
            pending: VecDeque::new(),
            tail,
        }
    }

    /// Commits one group of what is queued. `wait` says that another thread prepares segments, and that one that is needed
    /// is waited for; without it they are prepared here. With it, a large group takes those that follow it along.
    pub(crate) fn run_once(&mut self, wait: bool) -> Step {
        if self.shared.poisoned().is_some() {
            return Step::Poisoned;
        }
        if !wait {
            self.shared.preparer.work();
        }
        self.shared.queue.take(&mut self.pending);
        if self.pending.is_empty() {
            return Step::Idle;
        }
        self.commit(wait).unwrap_or_else(|failure| {
            self.poison(&failure);
            Step::Poisoned
        })
    }

    fn poison(&self, failure: &Failure) {
        let file = self.shared.layout.segment(self.tail.segment.seq);
        self.shared.poison(format!(
            "cannot {} {}: {}",
            failure.action,
            file.display(),
            failure.source
        ));
    }

    /// Seals segment `seq` before it is full, so that it can be freed or packed. Returns false if it is no longer the active
    /// one, or if the next one is not ready.
    pub(crate) fn roll_early(&mut self, seq: u64) -> bool {
        let is_possible = self.shared.poisoned().is_none()
            && self.tail.segment.seq == seq
            && self.shared.preparer.ready_bytes().is_some();
        if !is_possible {
            return false;
        }
        // A start finds the log's way through a segment by its first group, so it must have one.
        if self.tail.position == BLOCK_BYTES as u64 && !self.write_empty_group(0) {
            return false;
        }
        self.roll(false).unwrap_or_else(|failure| {
            self.poison(&failure);
            false
        })
    }

    fn group_bytes_max(&self) -> usize {
        let quarter = usize::try_from(self.tail.segment.file_bytes / 4).unwrap_or(usize::MAX);
        self.shared.options.group_bytes_max().min(quarter)
    }

    fn commit(&mut self, wait: bool) -> Result<Step, Failure> {
        let plan = GroupPlan::new(&self.pending, self.group_bytes_max());
        if !self.make_room(&plan, wait)? {
            return Ok(Step::Full);
        }
        self.shared.preparer.set_awaited(false);
        self.shared.budget.set_enlarge_failed(false);
        let mut group = self.build(&plan, self.next_header());
        let is_durable = self.shared.options.durability == Durability::Durable;
        if wait && is_durable && plan.bytes >= self.group_bytes_max() / OVERLAP_DIVISOR {
            match self.commit_overlapped(group)? {
                None => return Ok(Step::Committed),
                Some(unwritten) => group = unwritten,
            }
        }
        let file = &self.tail.file;
        file.write_at(&group.bytes, self.tail.position)
            .map_err(failed("write"))?;
        if is_durable {
            file.sync_data().map_err(failed("sync"))?;
        }
        self.publish(group);
        Ok(Step::Committed)
    }

    /// Commits a group, and further ones for as long as each is large and fits into the segment. Gives the group back
    /// if no thread can be started.
    fn commit_overlapped(&mut self, mut group: Group) -> Result<Option<Group>, Failure> {
        let file = Arc::clone(&self.tail.file);
        std::thread::scope(|scope| {
            let Ok(disk) = DiskThread::start(scope, &*file) else {
                return Ok(Some(group));
            };
            disk.submit(group.bytes.clone(), self.tail.position);
            loop {
                disk.wait().map_err(failed("write"))?;
                let next = self.build_after(&group);
                disk.wait().map_err(failed("sync"))?;
                if let Some(next) = &next {
                    disk.submit(next.bytes.clone(), self.tail.position + group.bytes.len() as u64);
                }
                self.publish(group);
                let Some(next) = next else { return Ok(None) };
                group = next;
            }
        })
    }

    /// Builds the group that follows one which is not published yet, and may be written once that is durable.
    fn build_after(&mut self, before: &Group) -> Option<Group> {
        self.shared.queue.take(&mut self.pending);
        if self.pending.is_empty() || self.shared.poisoned().is_some() {
            return None;
        }
        let plan = GroupPlan::new(&self.pending, self.group_bytes_max());
        let (runs, logs) = self.shared.read_state().index.active_size();
        let footer = footer_bytes(
            runs + before.content.runs.len() + plan.runs,
            logs + before.content.tails.len() + plan.logs,
        );
        let end = self.tail.position + (before.bytes.len() + plan.bytes + footer) as u64;
        // A small group is better cut after the sync, when it has grown.
        if end > self.tail.segment.file_bytes || plan.bytes < self.group_bytes_max() / OVERLAP_DIVISOR {
            return None;
        }
        let header = GroupHeader {
            group_seq: self.tail.group_seq + 2,
            first_lsn: before.last_lsn + 1,
            durable_lsn: before.last_lsn,
            previous_crc: before.crc,
            ..GroupHeader::default()
        };
        Some(self.build(&plan, header))
    }

    /// Moves the entries of a plan out of the queue and into a group.
    fn build(&mut self, plan: &GroupPlan, header: GroupHeader) -> Group {
        let (built, content) = plan.build(&self.pending, header, &self.shared.pool, self.tail.segment.seed);
        Group {
            entry_bytes: self
                .pending
                .drain(..plan.entries)
                .map(|entry| entry.bytes())
                .sum(),
            capacity: built.buffer.capacity(),
            bytes: Bytes::from_owner(built.buffer),
            crc: built.crc,
            last_lsn: header.first_lsn + plan.entries as u64 - 1,
            content,
        }
    }

    fn next_header(&self) -> GroupHeader {
        GroupHeader {
            group_seq: self.tail.group_seq + 1,
            first_lsn: self.tail.last_lsn + 1,
            durable_lsn: self.tail.durable_lsn,
            previous_crc: self.tail.group_crc,
            ..GroupHeader::default()
        }
    }

    fn publish(&mut self, group: Group) {
        let (last_lsn, content) = (group.last_lsn, group.content);
        self.shared.queue.written(group.entry_bytes);
        self.shared.preparer.written(group.bytes.len() as u64);
        let tail = &mut self.tail;
        let position = u32::try_from(tail.position).unwrap_or(u32::MAX);
        tail.position += group.bytes.len() as u64;
        if tail.first_lsn > tail.last_lsn {
            tail.first_lsn = tail.last_lsn + 1;
        }
        tail.last_lsn = last_lsn;
        tail.group_seq += 1;
        tail.group_crc = group.crc;
        if self.shared.options.durability == Durability::Durable {
            tail.durable_lsn = last_lsn;
        }
        {
            let mut state = self.shared.write_state();
            for (log, mut run) in content.runs {
                run.position += position;
                state.index.push_active(log, run);
            }
            state.index.committed(last_lsn);
            state
                .cache
                .insert(tail.segment.epoch, position, group.bytes, group.capacity);
        }
        self.shared.set_committed(last_lsn);
        if let Some(listener) = self.shared.commit_listener.get() {
            listener(Commit {
                upto: Lsn(last_lsn),
                tails: &content.tails,
            });
        }
    }

    /// Makes sure that the group, and after it the footer, fit into the active segment. False if there is no other.
    fn make_room(&mut self, plan: &GroupPlan, wait: bool) -> Result<bool, Failure> {
        let (runs, logs) = self.shared.read_state().index.active_size();
        let needed = |runs, logs| (plan.bytes + footer_bytes(runs + plan.runs, logs + plan.logs)) as u64;
        if self.tail.position + needed(runs, logs) <= self.tail.segment.file_bytes {
            return Ok(true);
        }
        self.shared.preparer.set_awaited(true);
        let holds_nothing = self.tail.position == BLOCK_BYTES as u64;
        if !holds_nothing && !self.roll(wait)? {
            return Ok(false);
        }
        // A single entry larger than a segment: its segment grows to hold it.
        let end = self.tail.position + needed(0, 0);
        if end > self.tail.segment.file_bytes {
            let (purpose, more) = (self.shared.preparer.purpose(), end - self.tail.segment.file_bytes);
            let enlarge = || self.tail.file.allocate(end);
            let enlarged = self
                .shared
                .budget
                .with_space(purpose, more, is_out_of_space, enlarge);
            self.shared.budget.set_enlarge_failed(enlarged.is_err());
            match enlarged {
                // Nothing was written yet: this can be tried again.
                Err(error) if is_out_of_space(&error) => return Ok(false),
                other => other.map_err(failed("enlarge"))?,
            }
            let segment = Arc::new(self.tail.segment.with(end, (1, 0)));
            self.shared.write_state().active = Arc::clone(&segment);
            self.tail.segment = segment;
        }
        Ok(true)
    }

    /// Seals the active segment and goes on in the next one. False if there is none.
    fn roll(&mut self, wait: bool) -> Result<bool, Failure> {
        let preparer = &self.shared.preparer;
        let next = if wait {
            preparer.wait()
        } else {
            preparer.try_take()
        };
        let Some(next) = next else { return Ok(false) };
        let sealed = self.seal(&next)?;
        let wanted = Wanted {
            seq: next.segment.seq + 1,
            small_groups: self.tail.has_small_groups(),
            queued_bytes: self.shared.queue.bytes(),
        };
        self.tail.segment = next.segment;
        self.tail.file = next.file;
        self.tail.position = BLOCK_BYTES as u64;
        self.tail.counted_from = (self.tail.group_seq, self.tail.position);
        self.tail.first_lsn = 1;
        if self.tail.last_lsn > 0 {
            self.tail.first_lsn = self.tail.last_lsn + 1;
        }
        self.shared.preparer.want(wanted);
        self.shared.emit(Event::SegmentSealed {
            seq: sealed.seq,
            last: Lsn(sealed.lsns.1),
        });
        Ok(true)
    }

    /// Writes the active segment's footer; from then on its index is on disk.
    fn seal(&mut self, next: &Prepared) -> Result<Arc<Segment>, Failure> {
        let tail = &mut self.tail;
        // A footer must not outlive the groups that it speaks of: in relaxed mode they may not be durable yet.
        if tail.durable_lsn < tail.last_lsn {
            tail.file.sync_data().map_err(failed("sync"))?;
        }
        let file_bytes = tail.segment.file_bytes;
        let lsns = (tail.first_lsn, tail.last_lsn);
        let mut builder = FooterBuilder::new(tail.segment.seed);
        let mut lists = Vec::new();
        {
            let state = self.shared.read_state();
            for (log, runs) in state.index.active_runs() {
                builder.add(log, runs);
                lists.push((log, Arc::from(runs)));
            }
        }
        let trailer = Trailer {
            epoch: tail.segment.epoch,
            first_lsn: lsns.0,
            last_lsn: lsns.1,
            last_group_seq: tail.group_seq,
            last_group_crc: tail.group_crc,
            groups_end: u32::try_from(tail.position).unwrap_or(u32::MAX),
            ..Trailer::default()
        };
        let unused = tail.position..file_bytes.saturating_sub(builder.bytes() as u64);
        if tail.segment.has_leftovers() && leftovers::clear(&*tail.file, unused).map_err(failed("seal"))? {
            tail.segment.set_leftovers(false);
        }
        let summaries = write_footer(builder, trailer, &*tail.file, file_bytes).map_err(failed("seal"))?;
        tail.file.sync_data().map_err(failed("sync"))?;
        tail.durable_lsn = tail.last_lsn;

        let sealed = Arc::new(tail.segment.with(file_bytes, lsns));
        self.shared.files.keep_entries(sealed.epoch, lists);
        let mut state = self.shared.write_state();
        state.index.seal_active(&sealed, &summaries);
        state.sealed.insert(sealed.seq, Arc::clone(&sealed));
        state.active = Arc::clone(&next.segment);
        Ok(sealed)
    }

    /// Makes everything committed so far durable, also in relaxed mode.
    pub(crate) fn sync(&mut self) -> bool {
        if self.shared.poisoned().is_some() {
            return false;
        }
        if self.tail.durable_lsn >= self.tail.last_lsn {
            return true;
        }
        match self.tail.file.sync_data() {
            Ok(()) => {
                self.tail.durable_lsn = self.tail.last_lsn;
                true
            }
            Err(error) => {
                let file = self.shared.layout.segment(self.tail.segment.seq);
                self.shared
                    .poison(format!("cannot sync {}: {error}", file.display()));
                false
            }
        }
    }

    /// Leaves an empty group that says: closed in good order, and everything before is durable.
    pub(crate) fn mark_clean(&mut self) -> bool {
        self.write_empty_group(FLAG_CLEAN_CLOSE)
    }

    /// Writes and syncs a group without entries, if the segment has room for it. Returns false if the store is poisoned.
    fn write_empty_group(&mut self, flags: u32) -> bool {
        let (runs, logs) = self.shared.read_state().index.active_size();
        let footer = footer_bytes(runs, logs) as u64;
        let len = whole_blocks(crate::format::group::GROUP_HEADER_BYTES);
        if !self.sync() {
            return false;
        }
        if self.tail.position + len as u64 + footer > self.tail.segment.file_bytes {
            return true;
        }
        let header = GroupHeader {
            flags,
            ..self.next_header()
        };
        let group = GroupWriter::new(self.shared.pool.take(len), self.tail.segment.seed).finish(header);
        let written = self
            .tail
            .file
            .write_at(group.buffer.as_slice(), self.tail.position)
            .and_then(|()| self.tail.file.sync_data());
        match written {
            Ok(()) => {
                self.tail.position += len as u64;
                self.tail.group_seq += 1;
                self.tail.group_crc = group.crc;
                true
            }
            Err(error) => {
                let file = self.shared.layout.segment(self.tail.segment.seq);
                self.shared
                    .poison(format!("cannot write {}: {error}", file.display()));
                false
            }
        }
    }
}
