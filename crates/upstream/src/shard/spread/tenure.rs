//! One term of a shard's owner: how it begins, and what the owner may serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anabranch_core::ids::Lsn;
use anabranch_core::meta::Command;
use anabranch_engine::Recovery;
use anabranch_store::Replay;
use tokio::sync::watch;

use super::Stay;
use super::fitness::Process;
use super::settings::Replica;
use super::suspects::Suspects;
use crate::directory::rules::Wish;
use crate::directory::table::{Bundle, Change, Names, ShardEntry, Table, TransferId};
use crate::directory::{Directory, Item};
use crate::journal::{Error, Kind, Writer, put_entry};
use crate::kafka::Mutant;
use crate::lock;

/// How long a request waits for a move or for the directory. Then its client is told to ask again.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(3);

/// How often it looks meanwhile.
pub(super) const WAIT_STEP: Duration = Duration::from_millis(10);

/// A shard of a directory.
#[derive(Clone)]
pub(in crate::shard) struct Seat {
    pub(in crate::shard) directory: Arc<Directory>,
    pub(in crate::shard) shard: u16,
    pub(super) process: Arc<Process>,
}

impl Seat {
    /// Enters a claim in the table, which fences the former owner there too. Then removes from the state what has left the
    /// shard, and gives it the deployment's settings.
    pub(in crate::shard) async fn begin(
        &self,
        writer: &mut Writer,
        state: &mut Recovery,
    ) -> Result<Arc<Tenure>, Error> {
        let (directory, shard, term) = (Arc::clone(&self.directory), self.shard, writer.term);
        let register = |table: &Table| {
            let is_own = table.shard_at(directory.settings.node_id) == Some(shard);
            let entry = table
                .shards
                .get(&shard)
                .filter(|entry| is_own && entry.term < term);
            Vec::from_iter(entry.map(|entry| Change::Shard(shard, Some(ShardEntry { term, ..*entry }))))
        };
        directory.update(register).await;
        let table = directory.table();
        if !table.is_owned(shard, term) {
            return Err(Error::Deposed);
        }
        let commands = {
            let node = state.node();
            let mut gone = Bundle {
                topics: node.topics().map(|topic| topic.name.clone()).collect(),
                groups: node.stored_group_ids(),
            };
            gone.retain(|item| !table.resides(item, shard));
            let removal = Command::Replace(Box::new(node.empty_parcel(&gone.topics, &gone.groups)));
            [vec![removal], node.adopt_settings(&table.settings)].concat()
        };
        state.set_data_format(table.data_format());
        let mut payload = Vec::new();
        for entry in commands.iter().map(Command::encode) {
            put_entry(&mut payload, &entry);
            state
                .state(Lsn(0), &entry)
                .map_err(|error| Error::Unusable(error.to_string()))?;
        }
        writer.append(Kind::Entries, payload.into()).await?;
        Ok(Arc::new(Tenure {
            directory,
            shard,
            term,
            process: Arc::clone(&self.process),
            wishes: Mutex::default(),
            local: Mutex::default(),
            replica: Mutex::new(Replica::of(&table.settings)),
            security_changed: watch::Sender::default(),
            departures: AtomicU64::new(0),
        }))
    }
}

/// Where a topic or a group is, as one shard sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// This shard serves it.
    Here,
    /// No shard has state of it, so any may serve what needs none.
    Unplaced,
    /// It is leaving this shard, or arriving.
    Moving,
    /// Another shard has it.
    Elsewhere,
}

impl Location {
    /// Returns whether requests that name it are served.
    pub fn is_served(self) -> bool {
        matches!(self, Self::Here | Self::Unplaced)
    }
}

/// What the table does not show yet. Locked after the engine.
#[derive(Default)]
pub(super) struct Local {
    pub(super) leaving: Bundle,
    pub(super) arriving: BTreeMap<TransferId, Bundle>,
    pub(super) stays: BTreeMap<String, Stay>,
    /// Bytes that clients have fetched or produced since the last review, by topic.
    pub(super) traffic: BTreeMap<String, u64>,
    pub(super) suspects: Suspects,
}

/// The owner of a shard, towards the directory.
pub struct Tenure {
    pub(super) directory: Arc<Directory>,
    pub(super) shard: u16,
    pub(super) term: i64,
    pub(super) process: Arc<Process>,
    /// What the waiting requests need of the table.
    pub(super) wishes: Mutex<Vec<Weak<Wish>>>,
    pub(super) local: Mutex<Local>,
    /// Locked after the engine.
    pub(super) replica: Mutex<Replica>,
    pub(super) security_changed: watch::Sender<()>,
    pub(super) departures: AtomicU64,
}

impl Tenure {
    /// Returns the directory.
    pub fn directory(&self) -> &Arc<Directory> {
        &self.directory
    }

    /// Returns where a topic or a group is now.
    pub fn locate(&self, item: Item<'_>) -> Location {
        // In this order: an item stops being listed here only after the table has changed.
        let (local, table) = (lock(&self.local), self.directory.table());
        self.locate_by(&local, &table, item)
    }

    pub(super) fn topics_here(&self) -> Names {
        let (local, table) = (lock(&self.local), self.directory.table());
        let own = table.topics.iter().filter(|(_, entry)| entry.shard == self.shard);
        let here =
            own.filter(|(name, _)| self.locate_by(&local, &table, Item::Topic(name)) == Location::Here);
        here.map(|(name, _)| name.clone()).collect()
    }

    fn locate_by(&self, local: &Local, table: &Table, item: Item<'_>) -> Location {
        let is_leaving =
            local.leaving.contains(item) && !self.directory.runtime.breaks(Mutant::ServedWhileLeaving);
        match table.shard_of(item) {
            Some(shard) if shard != self.shard || !table.is_owned(shard, self.term) => Location::Elsewhere,
            _ if is_leaving
                || table.is_in_transit(item)
                || local.arriving.values().any(|one| one.contains(item)) =>
            {
                Location::Moving
            }
            Some(_) => Location::Here,
            None => Location::Unplaced,
        }
    }

    pub(super) fn has(&self, item: Item<'_>) -> bool {
        self.locate(item) == Location::Here
    }

    /// Returns the stay of these groups, wherever they are.
    pub(in crate::shard) fn stay<'a>(&self, groups: impl IntoIterator<Item = &'a str>) -> Stay {
        let (mut stay, mut local) = (Stay::default(), lock(&self.local));
        for id in BTreeSet::from_iter(groups) {
            stay.add(local.stays.entry(id.to_owned()).or_insert_with(Stay::begin));
        }
        stay
    }

    /// Returns the stay within which a request about these groups must run, or the location of one that is not served.
    pub fn try_enter(&self, groups: &[String]) -> Result<Stay, Location> {
        // First the stay: a departure either ends it, or shows in the location.
        let stay = self.stay(groups.iter().map(String::as_str));
        let mut locations = groups.iter().map(|id| self.locate(Item::Group(id)));
        locations
            .find(|location| !location.is_served())
            .map_or(Ok(stay), Err)
    }

    /// Enters as [`Self::try_enter`] does, after a short wait for groups that are moving.
    pub async fn enter(&self, groups: &[String]) -> Result<Stay, Location> {
        self.wait_until(|| !matches!(self.try_enter(groups), Err(Location::Moving)))
            .await;
        self.try_enter(groups)
    }

    /// Waits for a condition that a move or a takeover will bring about, but not for so long that a client gives up.
    pub async fn wait_until(&self, mut is_met: impl FnMut() -> bool) {
        let runtime = &self.directory.runtime;
        let deadline = runtime.now() + WAIT_MAX;
        while !is_met() && runtime.now() < deadline {
            runtime.wait(WAIT_STEP).await;
        }
    }

    /// Counts bytes that a client has fetched or produced. The topic must exist.
    pub fn note_traffic(&self, topic: &str, bytes: usize) {
        *lock(&self.local).traffic.entry(topic.to_owned()).or_default() += bytes as u64;
    }

    /// Returns a number that rises whenever topics leave.
    pub fn departures(&self) -> u64 {
        self.departures.load(Ordering::Acquire)
    }

    /// Returns a receiver that hears when users, ACLs or quotas have come from another node.
    pub fn security_changes(&self) -> watch::Receiver<()> {
        self.security_changed.subscribe()
    }

    /// Updates the table while this owner has the shard there. Returns whether it still has.
    pub(super) async fn update(&self, mut decide: impl FnMut(&Table) -> Vec<Change>) -> bool {
        let is_owner = |table: &Table| table.is_owned(self.shard, self.term);
        self.directory
            .update(|table| {
                if is_owner(table) {
                    decide(table)
                } else {
                    Vec::new()
                }
            })
            .await;
        is_owner(&self.directory.table())
    }
}
