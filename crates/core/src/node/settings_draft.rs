//! A change of settings, users, ACLs or quotas that is decided without taking effect, so that it can be stored first.

use std::collections::{BTreeMap, BTreeSet};

use super::shared_settings::{self, Subjects};
use super::{AlterConfig, AlterOp, Node};
use crate::config::Values;
use crate::group::Part;
use crate::meta::{Command, Resource};
use crate::security::{Acl, QuotaEntity, QuotaKind, SecurityChange, SecurityState};

/// What a request asks for, whether or not that is a change. Once it has succeeded, no earlier request may alter that.
#[derive(Clone, Copy, Debug)]
pub enum Requested<'a> {
    /// Nothing: the broker makes the change by itself, and an operator's request may replace it.
    Nothing,
    /// Only what its commands change.
    Changed,
    /// All settings of a resource.
    Resource(&'a Resource),
    /// Some settings of a resource. An empty list stands for all.
    Settings(&'a Resource, &'a [AlterConfig]),
    /// The brakes on some parts of a group.
    Parts(&'a str, &'a [Part]),
    /// That these ACLs exist.
    Acls(&'a BTreeSet<Acl>),
    /// That no ACL matches a filter.
    AclFilter,
    /// The quotas of an entity.
    Quotas(&'a QuotaEntity),
}

/// The state with the commands that were decided so far. See [`Node::draft_settings`].
#[derive(Debug)]
pub struct SettingsDraft<'a> {
    node: &'a mut Node,
    configs_before: BTreeMap<Resource, Values>,
    security_before: Option<SecurityState>,
    is_requested: bool,
    change: SettingsChange,
}

/// The result of a [`SettingsDraft`].
#[derive(Debug, Default)]
pub struct SettingsChange {
    /// The commands that make the change in one engine.
    pub commands: Vec<Command>,
    /// The same change as entries of [`SharedSettings`](super::SharedSettings). `None` removes an entry.
    pub entries: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The subjects that it changes.
    pub changed: Subjects,
    /// The subjects that a request has asked for, with those that it changes. Empty for [`Requested::Nothing`].
    pub requested: Subjects,
}

impl Node {
    /// Lets `decide` draft a change, and returns that. The node stays as it is.
    pub fn draft_settings<T>(
        &mut self,
        decide: impl FnOnce(&mut SettingsDraft<'_>) -> T,
    ) -> (T, SettingsChange) {
        let mut draft = SettingsDraft {
            node: self,
            configs_before: BTreeMap::new(),
            security_before: None,
            is_requested: false,
            change: SettingsChange::default(),
        };
        let result = decide(&mut draft);
        (result, draft.finish())
    }
}

impl SettingsDraft<'_> {
    /// Returns the node. Its stored settings have the draft's commands, and what is derived from them does not.
    pub fn node(&self) -> &Node {
        self.node
    }

    /// Adds the commands of an accepted request. They must be [`Command::SetConfigs`] or [`Command::Security`].
    pub fn run(&mut self, requested: Requested<'_>, commands: Vec<Command>) {
        self.is_requested |= !matches!(requested, Requested::Nothing);
        let subjects = subjects_of(self.node, requested);
        self.change.requested.extend(subjects);
        for command in commands {
            match &command {
                Command::SetConfigs { resource, .. } => {
                    let before = self.configs_before.entry(resource.clone());
                    before.or_insert_with(|| self.node.own_values(resource));
                }
                Command::Security(change) => {
                    self.security_before
                        .get_or_insert_with(|| self.node.state.security().clone());
                    let (key, value) = shared_settings::security_entry(change.clone());
                    let subjects = shared_settings::subjects_between(&key, None, value.as_deref());
                    self.change.changed.extend(subjects);
                    self.change.entries.insert(key, value);
                }
                _ => unreachable!("a draft has only settings, users, ACLs and quotas"),
            }
            self.node.state.apply(&command);
            self.change.commands.push(command);
        }
    }

    fn finish(self) -> SettingsChange {
        let Self { node, mut change, .. } = self;
        for (resource, configs) in self.configs_before {
            let before = node.entries_of(&resource, &configs);
            let after = node.entries_of(&resource, &node.own_values(&resource));
            for (key, old, new) in shared_settings::differences(&before, &after) {
                change
                    .changed
                    .extend(shared_settings::subjects_between(key, old, new));
                change.entries.insert(key.to_vec(), new.map(<[u8]>::to_vec));
            }
            node.state.apply(&Command::SetConfigs { resource, configs });
        }
        if let Some(security) = self.security_before {
            node.state.restore_security(security);
        }
        if self.is_requested {
            change.requested.extend(change.changed.iter().cloned());
        }
        change
    }
}

fn subjects_of(node: &Node, requested: Requested<'_>) -> Vec<Vec<u8>> {
    let key_of = |change| shared_settings::security_entry(change).0;
    match requested {
        Requested::Nothing | Requested::Changed => Vec::new(),
        Requested::Resource(resource) | Requested::Settings(resource, []) => {
            Vec::from_iter(node.key_prefix(resource))
        }
        Requested::Settings(resource, changes) => {
            let Some(prefix) = node.key_prefix(resource) else {
                return Vec::new();
            };
            let of_change = |change: &AlterConfig| {
                let key = shared_settings::setting_key(&prefix, &change.name);
                if change.op != AlterOp::Append {
                    return vec![key];
                }
                // Appending to a list of brakes asks only for the parts that it names.
                shared_settings::subjects_between(&key, None, change.value.as_deref().map(str::as_bytes))
            };
            changes.iter().flat_map(of_change).collect()
        }
        Requested::Parts(group, parts) => {
            let of_part = |part| shared_settings::part_subject(group.as_bytes(), part);
            parts.iter().map(of_part).collect()
        }
        Requested::Acls(acls) => {
            let changes = acls.iter().cloned().map(SecurityChange::AddAcl);
            changes.map(key_of).collect()
        }
        Requested::AclFilter => vec![vec![shared_settings::ADDED_ACL]],
        Requested::Quotas(entity) => {
            let changes = QuotaKind::ALL.map(|kind| SecurityChange::SetQuota {
                entity: entity.clone(),
                kind,
                rate: None,
            });
            changes.map(key_of).into()
        }
    }
}

#[cfg(test)]
mod tests;
