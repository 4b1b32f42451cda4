//! Opening a folder: from files to a store that goes on where the last one ended.
//!
//! ```text
//! folder, lock, META  ->  segment headers and footers  ->  newest snapshot  ->  segments behind it, group by group  ->  tail
//! ```
//!
//! A segment that is sealed and older than the snapshot costs one read of its footer. Others are scanned. The log ends at
//! the first group that is not intact. Whether that end is *torn* (a group that was being written when the power went) or
//! *damage* (a group that had been acknowledged) is decided by proof: each group's header names the last entry that was
//! durable before it was written, so a later valid header, the next segment, or the snapshot shows that what is missing
//! had been there. The first block of a torn end is cleared, so that a later torn write cannot complete it. Damage ends the
//! start, and nothing is changed.

pub(crate) mod clean_files;
pub(crate) mod folder;
pub(crate) mod inventory;
mod missing;
mod proof;
mod replay;
pub(crate) mod scan;
mod segments;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anabranch_ids::Lsn;

use crate::cache::TailCache;
use crate::disk::{Access, Disk, LockGuard};
use crate::error::{CREATE, OpenError};
use crate::format::BLOCK_BYTES;
use crate::layout::Layout;
use crate::loss::Accepted;
use crate::options::Options;
use crate::shared::{Shared, SharedStart, State};
use crate::snapshot;
use crate::space::budget::Budget;
use crate::wal::committer::Tail;
use crate::wal::leftovers;
use crate::wal::prepare::{Prepared, Preparer, PreparerStart, Wanted};

pub use replay::Replay;
use scan::Chain;
use segments::{End, Rebuild};

/// What a start found.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The last entry of the log.
    pub last: Lsn,
    /// The entry of the snapshot that the start began from.
    pub snapshot: Option<Lsn>,
    /// Entries that were replayed behind the snapshot.
    pub replayed: u64,
    /// Whether the store had been closed in good order.
    pub clean: bool,
    /// Whether the folder was created by this start.
    pub created: bool,
    /// What was amiss and could be made good, for the person who runs the broker.
    pub warnings: Vec<String>,
}

/// An opened folder, before threads are started.
pub(crate) struct Opened {
    pub(crate) shared: Arc<Shared>,
    pub(crate) tail: Tail,
    pub(crate) recovered: Recovered,
    pub(crate) guard: Box<dyn LockGuard>,
}

/// Opens a folder and replays what it holds.
pub(crate) fn open(
    root: &Path,
    disk: &Arc<dyn Disk>,
    options: Options,
    replay: &mut dyn Replay,
) -> Result<Opened, OpenError> {
    options.check()?;
    let layout = Layout::new(root);
    let (meta, guard) = folder::open(&**disk, &layout, &options)?;
    let inventory = inventory::take(&**disk, &layout, &meta.cluster)?;
    let loaded = snapshot::load(&**disk, &layout, &meta.cluster)?;

    let created = inventory.segments.is_empty() && loaded.kept.is_empty();
    let access = if options.direct_io {
        Access::Direct
    } else {
        Access::Write
    };
    let budget = Arc::new(Budget::new(disk, &layout, &options, inventory.spares.clone()));
    budget.set_snapshot_bytes(loaded.newest.as_ref().map_or(0, |(_, bytes)| bytes.len() as u64));
    let start = PreparerStart {
        disk: Arc::clone(disk),
        layout: layout.clone(),
        cluster: meta.cluster,
        access,
        next_epoch: inventory.next_epoch,
        budget: Arc::clone(&budget),
    };
    let preparer = Preparer::new(start, &options);

    let (mut rebuild, end) = rebuild(
        &**disk,
        &layout,
        access,
        (&inventory, &loaded),
        meta.backup_lsn,
        replay,
    )?;
    folder::upgrade(&**disk, &layout, &meta)?;
    snapshot::quarantine(&**disk, &layout, &loaded.damaged)?;
    let mut recovered = Recovered {
        last: Lsn(end.chain.last_lsn),
        snapshot: loaded.newest.as_ref().map(|(lsn, _)| Lsn(*lsn)),
        replayed: rebuild.replayed,
        clean: end.clean,
        created,
        warnings: std::mem::take(&mut rebuild.warnings),
    };
    let told = |(path, what): &(std::path::PathBuf, String)| {
        format!("snapshot {} was damaged: {what}", path.display())
    };
    recovered.warnings.extend(loaded.damaged.iter().map(told));
    for warning in &recovered.warnings {
        tracing::warn!(warning, "recovery");
    }

    let (index, sealed, lists) = rebuild.finish();
    for Prepared { segment, .. } in end.active.iter().chain(&end.prepared) {
        segment.set_leftovers(leftovers::may_be_reused(segment.file_bytes, &options));
    }
    let active = active_segment(end.active, &preparer, &layout, end.next_seq)?;
    missing::mark_started(&**disk, &layout)?;
    budget.refill();
    let tail = tail_of(&active, end.position, end.first_lsn, end.chain);
    match end.prepared {
        Some(prepared) => preparer.found(prepared),
        None => preparer.want(Wanted {
            seq: active.segment.seq + 1,
            small_groups: true,
            queued_bytes: 0,
        }),
    }
    let state = State {
        index,
        cache: TailCache::new(options.cache_bytes),
        sealed,
        active: active.segment,
    };
    let shared = Shared::new(SharedStart {
        disk: Arc::clone(disk),
        layout,
        options,
        cluster: meta.cluster,
        preparer,
        budget,
        state,
        committed: end.chain.last_lsn,
        snapshots: loaded.kept,
    });
    for (epoch, list) in lists {
        shared.files.keep_entries(epoch, list);
    }
    Ok(Opened {
        shared: Arc::new(shared),
        tail,
        recovered,
        guard,
    })
}

/// Replays the newest snapshot and the segments, and checks that nothing is missing. The log must reach `backup_lsn`.
pub(crate) fn rebuild<'a>(
    disk: &'a dyn Disk,
    layout: &'a Layout,
    access: Access,
    (inventory, snapshots): (&inventory::Inventory, &snapshot::Loaded),
    backup_lsn: Option<u64>,
    replay: &mut dyn Replay,
) -> Result<(Rebuild<'a>, End), OpenError> {
    let segments = inventory.segments.as_slice();
    let snapshot_lsn = snapshots.newest.as_ref().map_or(0, |(lsn, _)| *lsn);
    if let Some((lsn, bytes)) = &snapshots.newest {
        replay.snapshot(bytes).map_err(|source| OpenError::Replay {
            file: layout.snapshot(*lsn),
            position: 0,
            lsn: Lsn(*lsn),
            source,
        })?;
    }
    let accepted = Accepted::load(disk, layout)?;
    let broken = missing::find_break(disk, layout, segments, snapshots)?;
    let usable = &segments[..broken.as_ref().map_or(segments.len(), |broken| broken.usable)];
    let mut rebuild = Rebuild::new(disk, layout, snapshot_lsn, access);
    rebuild.backup_lsn = backup_lsn;
    rebuild.snapshot_damage = snapshots.damaged.first().cloned();
    let end = rebuild.take_all(usable, replay)?;
    let partitions = replay.partitions();
    for partition in &partitions {
        if accepted.of(partition.log).next().is_some() {
            rebuild.index.logs.entry(partition.log).or_default().skips_holes = true;
        }
    }
    let stranded = broken.as_ref().map_or_else(Vec::new, |broken| {
        clean_files::stranded(&inventory.clean, broken.lsn, &partitions)
    });
    for file in inventory
        .clean
        .iter()
        .filter(|file| !stranded.contains(&file.found.path))
    {
        clean_files::add(&mut rebuild.index, file);
    }
    for (log, offset) in replay.clean_points() {
        rebuild.index.logs.entry(log).or_default().set_clean_point(offset);
    }
    let state = (&rebuild.index, partitions);
    if let Some(mut loss) = missing::assess(layout, segments, broken.as_ref(), state, &accepted) {
        if let Some(cutoff) = &mut loss.cutoff {
            cutoff.stranded.extend(stranded);
        }
        return Err(OpenError::Lost(Box::new(loss)));
    }
    let end = end.map_or_else(|| rebuild.end_after(segments), Ok)?;
    clean_files::check_log_reaches(&inventory.clean, end.chain.last_lsn)?;
    Ok((rebuild, end))
}

/// The segment that the log goes on in; a new one if none was found.
fn active_segment(
    found: Option<Prepared>,
    preparer: &Preparer,
    layout: &Layout,
    next_seq: u64,
) -> Result<Prepared, OpenError> {
    match found {
        Some(active) => Ok(active),
        None => preparer
            .make_unfilled(next_seq)
            .map_err(|error| OpenError::from_io(&layout.segment(next_seq), CREATE, error)),
    }
}

fn tail_of(active: &Prepared, position: Option<u64>, first_lsn: Option<u64>, chain: Chain) -> Tail {
    let position = position.unwrap_or(BLOCK_BYTES as u64);
    Tail {
        segment: Arc::clone(&active.segment),
        file: Arc::clone(&active.file),
        position,
        first_lsn: first_lsn.unwrap_or(chain.last_lsn + 1),
        last_lsn: chain.last_lsn,
        durable_lsn: chain.last_lsn,
        group_seq: chain.group_seq,
        group_crc: chain.group_crc,
        counted_from: (chain.group_seq, position),
    }
}

/// Sealed segments by number.
type Sealed = BTreeMap<u64, Arc<crate::segment::Segment>>;
