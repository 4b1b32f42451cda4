//! The settings, users, ACLs and quotas that all shards of a deployment share, as entries that can be merged one by one.

use std::collections::{BTreeMap, BTreeSet};

use super::Node;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::config::Values;
use crate::ids::TopicId;
use crate::meta::{Command, Resource};
use crate::security::SecurityChange;

/// Entries by key. The bytes of both are described in `docs/format/shards-topic.md`.
pub type SharedSettings = BTreeMap<Vec<u8>, Vec<u8>>;

const TOPIC: u8 = 1;
const CLUSTER: u8 = 2;
const BROKER: u8 = 3;
const GROUP: u8 = 4;
const SECURITY: u8 = 5;

/// The one setting of a topic that each shard copies from Kafka.
const POLICY: &str = "cleanup.policy";

/// Returns the change that undoes one which adds something.
fn removal(mut change: SecurityChange) -> Option<SecurityChange> {
    match &mut change {
        SecurityChange::SetCredential { credential, .. } => *credential = None,
        SecurityChange::SetQuota { rate, .. } => *rate = None,
        SecurityChange::SetAuthorizer(settings) => *settings = None,
        SecurityChange::AddAcl(acl) => return Some(SecurityChange::RemoveAcl(acl.clone())),
        SecurityChange::SetDecoyKey(_) | SecurityChange::RemoveAcl(_) => return None,
    }
    Some(change)
}

impl Node {
    /// Returns this node's entries.
    pub fn shared_settings(&self) -> SharedSettings {
        let mut all = SharedSettings::new();
        let mut add = |kind, resource: &[u8], configs: &Values| {
            for (name, value) in configs.iter().filter(|(name, _)| *name != POLICY) {
                let mut key = Encoder::new();
                key.u8(kind);
                key.bytes(resource);
                key.str(name);
                all.insert(key.into_bytes(), value.clone().into_bytes());
            }
        };
        self.topics()
            .for_each(|topic| add(TOPIC, &topic.id.0, &topic.configs));
        add(CLUSTER, &[], self.state.cluster_configs());
        add(BROKER, &[], self.state.broker_configs());
        for (id, configs) in self.state.all_group_configs() {
            add(GROUP, id.as_bytes(), configs);
        }
        for change in self.state.security().changes() {
            let undo = removal(change.clone()).map(|undo| Command::Security(undo).encode());
            all.insert(
                [vec![SECURITY], undo.unwrap_or_default()].concat(),
                Command::Security(change).encode(),
            );
        }
        all
    }

    /// Returns the commands that give this node the `wanted` entries, apart from those of topics that it does not have.
    pub fn adopt_settings(&self, wanted: &SharedSettings) -> Vec<Command> {
        let (own, mut commands, mut changed) = (self.shared_settings(), Vec::new(), BTreeMap::new());
        let differing = own
            .keys()
            .chain(wanted.keys())
            .filter(|key| own.get(*key) != wanted.get(*key));
        for key in BTreeSet::from_iter(differing) {
            if let Some(undo) = key.strip_prefix(&[SECURITY]) {
                let command = Command::decode(wanted.get(key).map_or(undo, Vec::as_slice));
                commands.extend(
                    command
                        .ok()
                        .filter(|command| matches!(command, Command::Security(_))),
                );
            } else if let Ok((Some(resource), name)) = self.parse_key(key) {
                let present = |resource: &Resource| {
                    self.overrides(resource)
                        .ok()
                        .flatten()
                        .cloned()
                        .unwrap_or_default()
                };
                let configs: &mut Values = changed.entry(resource).or_insert_with_key(present);
                match wanted.get(key) {
                    Some(value) => configs.insert(name, String::from_utf8_lossy(value).into_owned()),
                    None => configs.remove(&name),
                };
            }
        }
        commands.extend(
            changed
                .into_iter()
                .map(|(resource, configs)| Command::SetConfigs { resource, configs }),
        );
        commands
    }

    /// Returns the resource of a key, if this node has it, and the name of the setting.
    fn parse_key(&self, key: &[u8]) -> Result<(Option<Resource>, String), CodecError> {
        let mut d = Decoder::new(key);
        let resource = match (d.u8()?, d.bytes()?) {
            (TOPIC, id) => {
                let topic = id.try_into().ok().and_then(|id| self.topic_by_id(TopicId(id)));
                topic.map(|topic| Resource::Topic(topic.name.clone()))
            }
            (CLUSTER, _) => Some(Resource::ClusterDefault),
            (BROKER, _) => Some(Resource::Broker),
            (GROUP, id) => Some(Resource::Group(String::from_utf8_lossy(id).into_owned())),
            _ => None,
        };
        Ok((resource, d.string()?))
    }
}
