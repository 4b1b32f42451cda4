//! Keeps the settings, users, ACLs and quotas of a shard's engine equal to the table's.
//!
//! A request waits for the latest table, and then changes the engine as on any broker. What then differs from the last
//! merge goes into the table, entry by entry, before the response leaves. A change that finds its entry changed by
//! another node is dropped, as if it had come first: its request may have failed long ago.

use std::collections::BTreeMap;

use anabranch_core::meta::Command;
use anabranch_core::node::{Node, Options, SharedSettings};
use anabranch_engine::Update;
use anabranch_engine::journal::Appender;

use super::Tenure;
use crate::directory::standing::cautious_values;
use crate::directory::table::{Change, Table, set, setting_key};
use crate::journal::Contents;
use crate::lock;
use crate::shard::{Host, Shard};

/// The kind of the keys of settings for all brokers.
const ALL_BROKERS: u8 = 2;

/// One engine's copy.
pub(super) struct Replica {
    /// Its entries after the last merge.
    merged: SharedSettings,
    unpublished: Unpublished,
}

/// An entry's value; `None` if there is no such entry.
type Value = Option<Vec<u8>>;

/// An engine's own changes that the table may lack: the new value of each entry, and those that it may replace.
#[derive(Default)]
struct Unpublished(BTreeMap<Vec<u8>, (Value, Vec<Value>)>);

impl Unpublished {
    fn add(&mut self, table: &SharedSettings, key: &[u8], value: Value) {
        let mut replaced = vec![table.get(key).cloned()];
        // An earlier change of its own may be on its way.
        if let Some((earlier, others)) = self.0.remove(key) {
            replaced.extend(others.into_iter().chain([earlier]));
        }
        self.0.insert(key.to_vec(), (value, replaced));
    }

    /// Drops the changes that the table has, or that another node has overtaken. Returns the others.
    fn missing(&mut self, table: &SharedSettings) -> Vec<(Vec<u8>, Value)> {
        self.0.retain(|key, (value, replaced)| {
            let found = table.get(key);
            found != value.as_ref() && replaced.iter().any(|one| one.as_ref() == found)
        });
        Vec::from_iter(
            self.0
                .iter()
                .map(|(key, (value, _))| (key.clone(), value.clone())),
        )
    }
}

impl Replica {
    pub(super) fn of(node: &Node) -> Self {
        Self {
            merged: node.shared_settings(),
            unpublished: Unpublished::default(),
        }
    }
}

impl Tenure {
    /// Notes the engine's own changes, and gives it those of other nodes.
    pub(in crate::shard) fn merge_settings(&self, update: &mut Update<'_, impl Appender>) {
        let Replica { merged, unpublished } = &mut *lock(&self.replica);
        let own = update.node().shared_settings();
        let changed = own
            .keys()
            .chain(merged.keys())
            .filter(|key| own.get(*key) != merged.get(*key));
        let table = self.directory.table();
        changed.for_each(|key| unpublished.add(&table.settings, key, own.get(key).cloned()));
        let mut wanted = SharedSettings::clone(&table.settings);
        for (key, value) in unpublished.missing(&table.settings) {
            set(&mut wanted, key, value);
        }
        // Only this engine gets these. With the space, an operator who stores the same value makes a change.
        for (name, value) in cautious_values(&table, &self.process.profile) {
            wanted
                .entry(setting_key(ALL_BROKERS, &[], name))
                .or_insert_with(|| format!("{value} ").into_bytes());
        }
        let commands = update.node().adopt_settings(&wanted);
        if commands
            .iter()
            .any(|command| matches!(command, Command::Security(_)))
        {
            self.security_changed.send_replace(());
        }
        update.run(commands);
        *merged = update.node().shared_settings();
    }

    pub(super) fn has_unpublished_settings(&self) -> bool {
        !lock(&self.replica).unpublished.0.is_empty()
    }
}

/// Gives the engine the changes that other nodes have acknowledged. Call it before a request changes settings: on an
/// older copy, a change back to the former value would look like none, and be lost.
///
/// # Errors
/// Why the table could not be read.
pub async fn refresh_settings(shard: &Shard<impl Host>) -> Result<(), String> {
    if let Some(tenure) = shard.tenure() {
        tenure.directory.catch_up().await?;
        crate::shard::data_format::adopt(shard, tenure.directory.table().data_format());
        shard.update(|update| tenure.merge_settings(update));
    }
    Ok(())
}

/// Waits until the table has this shard's changes of settings. Returns `false` if the shard is lost first.
pub async fn publish_settings(shard: &Shard<impl Host>) -> bool {
    let Some(tenure) = shard.tenure() else { return true };
    shard.update(|update| tenure.merge_settings(update));
    let missing = |table: &Table| {
        let missing = lock(&tenure.replica).unpublished.missing(&table.settings);
        Vec::from_iter(
            missing
                .into_iter()
                .map(|(key, value)| Change::Setting(key, value)),
        )
    };
    let is_owner = tenure.update(missing).await;
    shard.update(|update| tenure.merge_settings(update));
    is_owner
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_replaces_what_its_node_had_seen_or_written_and_nothing_else() {
        let table = |value: u8| SharedSettings::from([(vec![0], vec![value])]);
        let mut unpublished = Unpublished::default();
        unpublished.add(&table(1), &[0], Some(vec![2]));
        unpublished.add(&table(1), &[0], None);
        assert_eq!(unpublished.missing(&table(1)), [(vec![0], None)]);
        assert_eq!(unpublished.missing(&table(2)), [(vec![0], None)]);
        assert_eq!(unpublished.missing(&table(3)), []);
        assert_eq!(unpublished.missing(&table(1)), []);
    }
}
