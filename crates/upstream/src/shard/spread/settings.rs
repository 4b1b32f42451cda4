//! Changes settings, users, ACLs and quotas in the table, and keeps those of a shard's engine equal to the table's.
//!
//! A request is decided on a draft of the engine, and written on the version of the table that the engine has. The engine
//! then gets the change from the table, as those of other nodes do. If another write counts first, the request is decided
//! again, and fails if it would change what a later request has asked for. A request that changes nothing is written too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::ids::Lsn;
use anabranch_core::meta::Command;
use anabranch_core::node::{
    Difference, FIRST_GROUP_KEY, Node, Options, SettingsDraft, SharedSettings, differences,
};
use anabranch_engine::Update;
use anabranch_engine::journal::Appender;
use anabranch_wire::ErrorCode;
use tokio::time::Instant;

use super::Tenure;
use crate::directory::standing::cautious_values;
use crate::directory::table::{Change, Table, setting_key};
use crate::journal::Contents;
use crate::kafka::Mutant;
use crate::lock;
use crate::shard::{Host, Shard, data_format};

/// The kind of the keys of settings for all brokers.
const ALL_BROKERS: u8 = 2;

/// How long a node tries to write the change of a request. The CLI waits longer for a response.
const WRITE_TIME: Duration = Duration::from_secs(8);

/// One engine's copy.
pub(super) struct Replica {
    /// The table's entries at the last merge.
    merged: Arc<SharedSettings>,
    /// The engine's entries of topics and brokers after that merge.
    of_topics_and_brokers: SharedSettings,
    /// The changes that no request has made, and that the table lacks: the first users of a node that starts, and the
    /// removal of a deleted topic's settings.
    unpublished: BTreeMap<Vec<u8>, Replacement>,
}

/// A change of an entry that holds only while the table has the old value. `None` stands for no entry.
#[derive(Clone)]
struct Replacement {
    old: Option<Vec<u8>>,
    new: Option<Vec<u8>>,
}

impl Replica {
    /// Returns the copy of an engine that has just adopted all of `settings`.
    pub(super) fn of(settings: &Arc<SharedSettings>) -> Self {
        Self {
            merged: Arc::clone(settings),
            of_topics_and_brokers: SharedSettings::new(),
            unpublished: BTreeMap::new(),
        }
    }
}

/// Iterates over the entries of groups, users, ACLs and quotas.
fn from_groups_on(settings: &SharedSettings) -> impl Iterator<Item = (&Vec<u8>, &Vec<u8>)> {
    settings.range(FIRST_GROUP_KEY.to_vec()..)
}

impl Tenure {
    /// Notes the users and the settings of ACLs that the engine has got from the node's configuration.
    pub(super) fn note_first_settings(&self, node: &Node) {
        let own = node.shared_settings();
        let Replica {
            merged, unpublished, ..
        } = &mut *lock(&self.replica);
        for (key, old, new) in differences(from_groups_on(merged), from_groups_on(&own)) {
            // An entry of a later release is no change of this node.
            if !node.adopt_differences([(key, new, old)].into_iter()).is_empty() || old.is_none() {
                let replacement = Replacement {
                    old: old.map(<[u8]>::to_vec),
                    new: new.map(<[u8]>::to_vec),
                };
                unpublished.insert(key.to_vec(), replacement);
            }
        }
    }

    /// Gives the engine the settings of the latest table, and returns that table.
    pub(in crate::shard) fn merge_settings(&self, update: &mut Update<'_, impl Appender>) -> Arc<Table> {
        let replica = &mut *lock(&self.replica);
        let table = self.directory.table();
        for key in replica.of_topics_and_brokers.keys() {
            if let Some(value) = table.settings.get(key)
                && update.node().lacks_topic_of(key)
            {
                let removal = Replacement {
                    old: Some(value.clone()),
                    new: None,
                };
                replica.unpublished.insert(key.clone(), removal);
            }
        }
        // Topics come and go in the engine, so their entries are all compared. Groups may be many.
        let own = update.node().topic_and_broker_settings();
        let stored = table.settings.range(..FIRST_GROUP_KEY.to_vec());
        let mut wanted = SharedSettings::from_iter(stored.map(|(key, value)| (key.clone(), value.clone())));
        // Only this engine gets these. With the space, an operator who stores the same value makes a change.
        for (name, value) in cautious_values(&table, &self.process.profile) {
            wanted
                .entry(setting_key(ALL_BROKERS, &[], name))
                .or_insert_with(|| format!("{value} ").into_bytes());
        }
        let merged = std::mem::replace(&mut replica.merged, Arc::clone(&table.settings));
        let news = (!Arc::ptr_eq(&merged, &table.settings))
            .then(|| differences(from_groups_on(&merged), from_groups_on(&table.settings)));
        self.adopt(
            update,
            differences(&own, &wanted).chain(news.into_iter().flatten()),
        );
        replica.of_topics_and_brokers = update.node().topic_and_broker_settings();
        table
    }

    fn adopt<'a>(
        &self,
        update: &mut Update<'_, impl Appender>,
        entries: impl Iterator<Item = Difference<'a>>,
    ) {
        let commands = update.node().adopt_differences(entries);
        if commands
            .iter()
            .any(|command| matches!(command, Command::Security(_)))
        {
            self.security_changed.send_replace(());
        }
        update.run(commands);
    }

    /// Writes the changes that no request has made, unless the table has got other values meanwhile.
    pub(super) async fn publish_settings(&self, shard: &Shard<impl Host>) {
        let unpublished = lock(&self.replica).unpublished.clone();
        if unpublished.is_empty() {
            return;
        }
        let missing = |table: &Table| {
            let due = unpublished
                .iter()
                .filter(|(key, change)| table.settings.get(*key) == change.old.as_ref());
            Vec::from_iter(due.map(|(key, change)| Change::Setting(key.clone(), change.new.clone())))
        };
        self.update(missing).await;
        shard.update(|update| {
            let table = self.merge_settings(update);
            lock(&self.replica)
                .unpublished
                .retain(|key, _| !unpublished.contains_key(key));
            let outcomes = unpublished.iter().map(|(key, change)| {
                let stored = table.settings.get(key).map(Vec::as_slice);
                (key.as_slice(), change.new.as_deref(), stored)
            });
            self.adopt(update, outcomes.filter(|(_, own, stored)| own != stored));
        });
    }

    /// Decides and writes a change until it has counted. Sets `is_sent` before the first write.
    async fn write_change(
        &self,
        shard: &Shard<impl Host>,
        arrived_at: Instant,
        decide: &mut Decide<'_>,
        is_sent: &mut bool,
    ) -> Result<(), Refused> {
        let directory = &self.directory;
        self.publish_settings(shard).await;
        let _turn = directory.turn.lock().await;
        loop {
            data_format::adopt(shard, directory.table().data_format());
            let (table, change) = shard.update(|update| {
                let table = self.merge_settings(update);
                (table, update.node_mut().draft_settings(&mut *decide).1)
            });
            if !table.is_owned(self.shard, self.term) {
                return Err(timed_out(
                    "this node has lost its shard, and has changed nothing. Try again",
                ));
            }
            if change.entries.is_empty()
                && (change.requested.is_empty() || directory.runtime.breaks(Mutant::RepetitionNotWritten))
            {
                return Ok(());
            }
            if directory.is_overtaken(&change.changed, arrived_at)
                && !directory.runtime.breaks(Mutant::OvertakenChangeWritten)
            {
                return Err(timed_out(
                    "another request has set the same setting while this one was waiting, so this one has changed \
                     nothing. Check the present value, and try again",
                ));
            }
            let entries = change.entries.into_iter();
            let mut changes = Vec::from_iter(entries.map(|(key, value)| Change::Setting(key, value)));
            changes.push(Change::Requested(change.requested));
            *is_sent = true;
            if directory.write_settings(&table, changes, arrived_at).await {
                return Ok(());
            }
        }
    }
}

/// Drafts a change of settings. It may be called several times, and only its last call counts.
pub type Decide<'a> = dyn FnMut(&mut SettingsDraft<'_>) + Send + 'a;

fn timed_out(why: impl Into<String>) -> Refused {
    Refused::new(ErrorCode::RequestTimedOut, why.into())
}

/// Gives the engine the changes that other nodes have acknowledged.
///
/// # Errors
/// Why the table could not be read.
pub async fn refresh_settings(shard: &Shard<impl Host>) -> Result<(), String> {
    if let Some(tenure) = shard.tenure() {
        tenure.directory.catch_up().await?;
        data_format::adopt(shard, tenure.directory.table().data_format());
        shard.update(|update| tenure.merge_settings(update));
    }
    Ok(())
}

/// Makes all changes of a draft or none, for a request that has reached the node at `arrived_at`. Returns the entry that
/// its response must wait for. Without a directory, the shard's journal puts the requests in order.
///
/// # Errors
/// REQUEST_TIMED_OUT. The message says whether the change may still take effect; it never does after a later one.
pub async fn change_settings(
    shard: &Shard<impl Host>,
    arrived_at: Instant,
    decide: &mut Decide<'_>,
) -> Result<Lsn, Refused> {
    if let Some(tenure) = shard.tenure() {
        tenure.directory.catch_up().await.map_err(timed_out)?;
        let mut is_sent = false;
        let write = Box::pin(tenure.write_change(shard, arrived_at, decide, &mut is_sent));
        let written = shard.runtime.within(WRITE_TIME, write).await;
        written.ok_or_else(|| {
            timed_out(if is_sent {
                "Kafka has not stored the change in time; it may still take effect, but never after a later change. Try again"
            } else {
                "Kafka has not stored this node's earlier writes in time, so nothing was changed. Try again"
            })
        })??;
        shard.update(|update| tenure.merge_settings(update));
    } else {
        shard.update(|update| update.change_settings(decide));
    }
    Ok(shard.read(Node::state_lsn))
}

/// Returns a journal with nothing but the table's settings, by which a node checks logins before it has a shard.
pub(super) fn as_journal(table: &Table) -> Contents {
    let mut journal = Contents::default();
    journal.raise_data_format(table.data_format());
    if let Ok(mut node) = Node::new(Options::default()) {
        for command in node.adopt_settings(&table.settings) {
            node.apply(&command);
        }
        journal.snapshot = Some(node.snapshot().into());
    }
    journal
}
