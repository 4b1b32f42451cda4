//! Whether this node gets work. It judges itself, and says so in its entry of the directory.
//!
//! A node with a hindrance gives its work away. Its empty shard then goes back to [`Phase::Starting`], in which nodes of
//! every version leave it out of Metadata and place nothing in it. If no other node serves, it serves all the same.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use tokio::time::Instant;

use super::moves::ACKNOWLEDGE_TIME;
use super::{Seat, Tenure};
use crate::directory::standing::{self, Caution, NodeEntry};
use crate::directory::table::{Change, Phase, ShardEntry, Table};
use crate::directory::{Cause, Hindrance, Profile, load};
use crate::kafka::Runtime;
use crate::lock;
use crate::shard::{Host, Shard};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A listener counts as used for so long after a client's last request.
const USE_LINGER: Duration = Duration::from_secs(300);

/// How long the first client has to follow work to this node.
const FOLLOW_TIME: Duration = Duration::from_secs(15);

/// The time until a node that no client has reached is tried again. It is four times as long after each trial.
const RETRIAL_TIME: Duration = Duration::from_secs(120);
const RETRIAL_STEPS_MAX: u32 = 3;

/// Crashes count as repeated if the process has lived for less than this. An entry of a node that is gone is kept for so long.
const CRASH_MEMORY: Duration = Duration::from_secs(1_800);

/// How long a node gets no work after its second crash in a row. It doubles with each further one.
const PROBATION: Duration = Duration::from_secs(60);
const PROBATION_STEPS_MAX: u32 = 4;

/// How long a stop waits for the directory to show it, and then for the work to leave.
const ANNOUNCE_TIME: Duration = Duration::from_secs(2);
const WITHDRAW_TIME: Duration = ACKNOWLEDGE_TIME.saturating_add(Duration::from_secs(4));

/// What a node knows of itself, through all its terms.
pub(super) struct Process {
    pub(super) profile: Profile,
    started_at: Instant,
    started_ms: u64,
    is_stopping: AtomicBool,
    /// A bit for each listener that a client has used since the last check.
    used: AtomicU64,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    /// When a client last used each listener.
    used_at: BTreeMap<usize, Instant>,
    /// Once it has been, later changes of the others do not make it unfit.
    was_fit: bool,
    /// Since when it has had work whose clients have not come.
    expects_since: Option<Instant>,
    failed_trials: u32,
    retrial_at: Option<Instant>,
}

fn wall_ms(runtime: &Runtime) -> u64 {
    runtime
        .wall()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis() as u64
}

fn is_recent(entry: &NodeEntry, now_ms: u64) -> bool {
    Duration::from_millis(now_ms.saturating_sub(entry.started_ms)) < CRASH_MEMORY
}

impl Process {
    pub(super) fn new(runtime: &Runtime, profile: Profile) -> Arc<Self> {
        Arc::new(Self {
            profile,
            started_at: runtime.now(),
            started_ms: wall_ms(runtime),
            is_stopping: AtomicBool::new(false),
            used: AtomicU64::new(0),
            memory: Mutex::default(),
        })
    }

    /// Returns this process's entry, or makes one from that of the former process.
    fn entry(&self, found: Option<&NodeEntry>) -> NodeEntry {
        if let Some(own) = found.filter(|found| found.started_ms == self.started_ms) {
            return own.clone();
        }
        let crashed =
            found.filter(|one| one.cause() != Some(Cause::Stopping) && is_recent(one, self.started_ms));
        NodeEntry {
            started_ms: self.started_ms,
            crashes: crashed.map_or(0, |former| former.crashes.saturating_add(1)),
            profile: self.profile.clone(),
            is_drained: found.is_some_and(|former| former.is_drained),
            caution: found
                .filter(|former| former.profile.settings == self.profile.settings)
                .and_then(|former| former.caution),
            ..NodeEntry::default()
        }
    }
}

impl Tenure {
    /// Notes a request that a client sends only to a leader or a coordinator, at the listener with this index.
    pub fn note_client(&self, listener: usize) {
        let (used, bit) = (&self.process.used, 1 << listener.min(63));
        if used.load(Ordering::Relaxed) & bit == 0 {
            used.fetch_or(bit, Ordering::Relaxed);
        }
    }

    /// Returns whether this node is stopping, has had clients, and has given all its work to the others.
    pub fn has_withdrawn(&self) -> bool {
        let table = self.directory.table();
        self.process.is_stopping.load(Ordering::Relaxed)
            && table.is_reached(self.shard)
            && table.is_empty(self.shard)
    }
}

/// Keeps the node's entry and its shard's phase true.
pub(super) async fn run(shard: Shard<impl Host>, tenure: Arc<Tenure>) {
    let (node, mut reported) = (shard.settings.node_id, None);
    loop {
        observe(&shard, &tenure);
        tenure.update(|table| changes(&tenure, table)).await;
        let table = tenure.directory.table();
        let hindrance = table.nodes.get(&node).and_then(|entry| entry.hindrance.as_ref());
        let cause = hindrance.map(|one| one.cause);
        if std::mem::replace(&mut reported, cause) != cause {
            match hindrance {
                None => tracing::info!("this node takes work again"),
                Some(Hindrance {
                    cause: Cause::Stopping | Cause::Drained,
                    text,
                }) => {
                    tracing::info!("this node takes no work: {text}");
                }
                Some(Hindrance { text, .. }) => tracing::warn!(
                    "this node takes no work: {text}; `anabranch cluster undrain {node}` overrules that"
                ),
            }
        }
        shard.runtime.wait(CHECK_INTERVAL).await;
    }
}

/// Notes the clients that have come, and ends a trial to which none has.
fn observe(shard: &Shard<impl Host>, tenure: &Tenure) {
    let (process, table, now) = (&tenure.process, tenure.directory.table(), shard.now());
    let used = process.used.swap(0, Ordering::Relaxed);
    let is_reached = {
        let used_at = &mut lock(&process.memory).used_at;
        used_at.extend(
            (0..64)
                .filter(|index| used & (1 << index) != 0)
                .map(|index| (index, now)),
        );
        !used_at.is_empty()
    };
    // A group that the engine lacks was placed here for a member that is joining.
    let awaits_members = |id: &String| {
        shard.read(|node| {
            let is_known = node.groups().groups().contains_key(id) || node.shares().groups().contains_key(id);
            !is_known || node.groups().has_members(id)
        })
    };
    let mut groups = table.groups.iter().filter(|(_, one)| one.shard == tenure.shard);
    // Unless clients reach another node, they may all be down.
    let expects = !is_reached
        && tenure
            .directory
            .receivers(&table)
            .iter()
            .any(|other| table.is_reached(*other))
        && (load::has_active_topic(&table, tenure.shard) || groups.any(|(id, _)| awaits_members(id)));
    let memory = &mut *lock(&process.memory);
    memory.retrial_at.take_if(|at| is_reached || now >= *at);
    memory.expects_since =
        (expects && memory.retrial_at.is_none()).then(|| memory.expects_since.unwrap_or(now));
    if memory
        .expects_since
        .is_some_and(|since| now >= since + FOLLOW_TIME)
    {
        memory.retrial_at = Some(now + RETRIAL_TIME * 4u32.pow(memory.failed_trials.min(RETRIAL_STEPS_MAX)));
        memory.failed_trials += 1;
    }
}

/// Returns the hindrance that an operator can overrule.
fn doubt(tenure: &Tenure, table: &Table, entry: &NodeEntry, memory: &mut Memory) -> Option<Hindrance> {
    let (process, directory) = (&tenure.process, &tenure.directory);
    let objection = (!memory.was_fit)
        .then(|| standing::objection(table, &directory.live(table), tenure.shard, &process.profile))
        .flatten();
    memory.was_fit = objection.is_none();
    let probation = entry
        .crashes
        .checked_sub(2)
        .map(|steps| PROBATION * (1 << steps.min(PROBATION_STEPS_MAX)));
    let (cause, text) = if let Some(text) = objection {
        (Cause::Unfit, text)
    } else if let Some(time) = probation.filter(|time| directory.runtime.now() < process.started_at + *time) {
        let (crashes, seconds) = (entry.crashes, time.as_secs());
        (
            Cause::Crashing,
            format!("it has crashed {crashes} times in a row, and must run for {seconds} s first"),
        )
    } else {
        memory.retrial_at?;
        let seconds = FOLLOW_TIME.as_secs();
        let text = format!(
            "no client has followed its work within {seconds} s, so clients may not reach its advertised address"
        );
        (Cause::Unreached, text)
    };
    Some(Hindrance { cause, text })
}

fn hindrance(process: &Process, entry: &NodeEntry, doubt: Option<Hindrance>) -> Option<Hindrance> {
    let (cause, text) = if process.is_stopping.load(Ordering::Relaxed) {
        (Cause::Stopping, "it is stopping".to_owned())
    } else if entry.is_drained {
        (Cause::Drained, "an operator has drained it".to_owned())
    } else {
        return doubt.filter(|_| !entry.is_forced);
    };
    Some(Hindrance { cause, text })
}

fn changes(tenure: &Tenure, table: &Table) -> Vec<Change> {
    let (process, directory, own) = (&tenure.process, &tenure.directory, tenure.shard);
    let (node, now) = (directory.settings.node_id, directory.runtime.now());
    let mut entry = process.entry(table.nodes.get(&node));
    let was_fit = {
        let memory = &mut *lock(&process.memory);
        let used = memory.used_at.iter().filter(|(_, at)| now < **at + USE_LINGER);
        entry.used = used
            .filter_map(|(index, _)| Some(process.profile.listeners.get(*index)?.name.clone()))
            .collect();
        entry.is_reached = !memory.used_at.is_empty();
        let doubt = doubt(tenure, table, &entry, memory);
        // The entry showed only the drain, so the node that took the operator's request could not see this doubt.
        let is_undrained = !entry.is_drained && entry.cause() == Some(Cause::Drained);
        entry.is_forced |= is_undrained && doubt.is_some();
        entry.hindrance = hindrance(process, &entry, doubt);
        memory.was_fit
    };
    entry.seat = (own, tenure.term);
    let (live, found) = (directory.live(table), table.shards[&own]);
    let is_needed = match found.phase {
        Phase::Serving => !directory.has_other_willing(table, own),
        _ => live.is_empty() && entry.cause() != Some(Cause::Stopping),
    };
    let phase = if entry.takes_work() || is_needed || !table.is_empty(own) {
        Phase::Serving
    } else {
        Phase::Starting
    };
    // A stray node must not change the settings of the proper ones.
    let belongs = was_fit || phase == Phase::Serving;
    if entry.caution.is_some()
        || (belongs && standing::overrules(table, &directory.nodes(), &process.profile))
    {
        entry.caution = Some(Caution::default());
    }
    let mut changes = Vec::from_iter(
        (phase != found.phase).then_some(Change::Shard(own, Some(ShardEntry { phase, ..found }))),
    );
    if table.nodes.get(&node) != Some(&entry) {
        changes.push(Change::Node(node, Some(Box::new(entry))));
    }
    if live.first() == Some(&own) {
        changes.extend(leftovers(table, wall_ms(&directory.runtime)));
    }
    changes
}

/// Ends the cautions of nodes that have left, and removes the entries that say nothing any more.
/// A node of 0.3.0 leaves the ties of a group that it removes.
fn leftovers(table: &Table, now_ms: u64) -> impl Iterator<Item = Change> {
    let gone = table
        .nodes
        .iter()
        .filter(|(id, _)| table.shard_at(**id).is_none());
    let aged = gone.filter_map(move |(id, entry)| {
        let caution = entry.caution.and_then(|caution| caution.in_absence(now_ms));
        let is_remembered = caution.is_some()
            || entry.is_drained
            || (entry.cause() != Some(Cause::Stopping) && is_recent(entry, now_ms));
        let kept = is_remembered.then(|| NodeEntry {
            caution,
            ..entry.clone()
        });
        (kept.as_ref() != Some(entry)).then(|| Change::Node(*id, kept.map(Box::new)))
    });
    let loose = table.ties.keys().filter(|id| !table.groups.contains_key(*id));
    aged.chain(loose.map(|id| Change::Ties(id.clone(), None)))
}

/// Has the owner give its work to the others while it still serves. Returns early if they cannot take it.
pub(super) async fn withdraw(
    Seat {
        directory,
        shard,
        process,
    }: &Seat,
) {
    process.is_stopping.store(true, Ordering::Relaxed);
    let is_announced = |table: &Table| {
        table
            .announced(*shard)
            .is_some_and(|one| one.started_ms == process.started_ms && one.cause() == Some(Cause::Stopping))
    };
    if directory
        .runtime
        .within(ANNOUNCE_TIME, directory.wait_for(is_announced))
        .await
        .is_none()
    {
        return;
    }
    let has_work =
        |table: &Table| directory.live(table).contains(shard) && directory.has_other_willing(table, *shard);
    let deadline = directory.runtime.now() + WITHDRAW_TIME;
    while has_work(&directory.table()) && directory.runtime.now() < deadline {
        directory.runtime.wait(CHECK_INTERVAL / 5).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_a_node_that_has_left_hold_for_half_an_hour() {
        let own = Profile {
            settings: [("elastic.mode".to_owned(), "slices".to_owned())].into(),
            ..Profile::default()
        };
        let stored = r#"{"profile":{"settings":{"elastic.mode":"off"}},"caution":{"until_ms":null}}"#;
        for is_drained in [false, true] {
            let mut table = Table::default();
            table.nodes.insert(
                7,
                NodeEntry {
                    is_drained,
                    ..serde_json::from_str(stored).unwrap()
                },
            );
            for (minute, writes, values) in [(100, 1, 1), (129, 0, 1), (130, 1, 0), (131, 0, 0)] {
                let changes = Vec::from_iter(leftovers(&table, minute * 60_000));
                assert_eq!(changes.len(), writes, "{minute}");
                for change in changes {
                    table.apply(change);
                }
                assert_eq!(standing::cautious_values(&table, &own).len(), values, "{minute}");
            }
            assert_eq!(table.nodes.contains_key(&7), is_drained);
        }
    }
}
