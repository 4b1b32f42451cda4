//! The settings, users, ACLs and quotas that all shards of a deployment share, as entries that can be merged one by one.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::Node;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::config::Values;
use crate::group::{Brakes, Part};
use crate::ids::TopicId;
use crate::meta::{Command, Resource};
use crate::security::SecurityChange;

/// Entries by key. The bytes of both are described in `docs/format/shards-topic.md`.
pub type SharedSettings = BTreeMap<Vec<u8>, Vec<u8>>;

/// The things that two requests can disagree about: an entry, or the brakes on one [`Part`]. A subject also stands for
/// all that begin with its bytes, such as the settings of a resource.
pub type Subjects = BTreeSet<Vec<u8>>;

/// An entry's key, and its values in two sets of entries.
pub type Difference<'a> = (&'a [u8], Option<&'a [u8]>, Option<&'a [u8]>);

const TOPIC: u8 = 1;
const CLUSTER: u8 = 2;
const BROKER: u8 = 3;
const GROUP: u8 = 4;
const SECURITY: u8 = 5;

/// Begins the second subject of a new ACL, which a deletion by a filter covers.
pub(super) const ADDED_ACL: u8 = 6;

/// The keys of topics and brokers sort before this, and all others after it.
pub const FIRST_GROUP_KEY: &[u8] = &[GROUP];

/// The one setting of a topic that each shard copies from Kafka.
const POLICY: &str = "cleanup.policy";

/// Returns the key of the entry that a change concerns, and its new value.
pub(super) fn security_entry(change: SecurityChange) -> (Vec<u8>, Option<Vec<u8>>) {
    let mut removal = change.clone();
    match &mut removal {
        SecurityChange::SetCredential { credential, .. } => *credential = None,
        SecurityChange::SetQuota { rate, .. } => *rate = None,
        SecurityChange::SetAuthorizer(settings) => *settings = None,
        SecurityChange::AddAcl(acl) => removal = SecurityChange::RemoveAcl(acl.clone()),
        SecurityChange::RemoveAcl(_) => {}
        SecurityChange::SetDecoyKey(_) => return (vec![SECURITY], Some(Command::Security(change).encode())),
    }
    let value = (change != removal).then(|| Command::Security(change).encode());
    (
        [vec![SECURITY], Command::Security(removal).encode()].concat(),
        value,
    )
}

fn prefix(kind: u8, resource: &[u8]) -> Vec<u8> {
    let mut e = Encoder::new();
    e.u8(kind);
    e.bytes(resource);
    e.into_bytes()
}

pub(super) fn setting_key(prefix: &[u8], name: &str) -> Vec<u8> {
    let mut e = Encoder::new();
    e.raw(prefix);
    e.str(name);
    e.into_bytes()
}

fn entries(prefix: Vec<u8>, configs: &Values) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let shared = configs.iter().filter(|(name, _)| *name != POLICY);
    shared.map(move |(name, value)| (setting_key(&prefix, name), value.clone().into_bytes()))
}

pub(super) fn part_subject(group: &[u8], part: &Part) -> Vec<u8> {
    let (setting, name, partition) = match part {
        Part::Key(value) => (Brakes::KEYS, &value[..], -1),
        Part::Topic(name) => (Brakes::TOPICS, name.as_bytes(), -1),
        Part::Partition(name, number) => (Brakes::TOPICS, name.as_bytes(), *number),
    };
    let mut e = Encoder::new();
    e.raw(&setting_key(&prefix(GROUP, group), setting));
    e.bytes(name);
    e.ivar(partition.into());
    e.into_bytes()
}

/// Returns the group and the setting of a key, if that is a list of braked parts.
fn list_of_parts(key: &[u8]) -> Option<(&[u8], &'static str)> {
    let mut d = Decoder::new(key.strip_prefix(&[GROUP])?);
    let group = d.bytes().ok()?;
    let name = d.string().ok()?;
    let setting = [Brakes::KEYS, Brakes::TOPICS]
        .into_iter()
        .find(|list| *list == name)?;
    Some((group, setting))
}

/// Returns the [`Subjects`] that a change of an entry's value concerns.
pub fn subjects_between(key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) -> Vec<Vec<u8>> {
    if let Some((group, setting)) = list_of_parts(key) {
        let [old, new] = [old, new]
            .map(|text| Brakes::parts_in(setting, &String::from_utf8_lossy(text.unwrap_or_default())));
        let parts = old.keys().chain(new.keys());
        let changed = parts.filter(|part| old.get(*part) != new.get(*part));
        return changed.map(|part| part_subject(group, part)).collect();
    }
    let command = new.filter(|_| key.starts_with(&[SECURITY])).map(Command::decode);
    match command {
        Some(Ok(Command::Security(SecurityChange::AddAcl(_)))) => {
            vec![key.to_vec(), [&[ADDED_ACL], key].concat()]
        }
        // The key of this entry begins those of all users, and no request changes it.
        Some(Ok(Command::Security(SecurityChange::SetDecoyKey(_)))) => Vec::new(),
        _ => vec![key.to_vec()],
    }
}

/// Returns whether a subject, or one that stands for it, is among those that `is_listed` knows.
pub fn is_covered(subject: &[u8], is_listed: impl Fn(&[u8]) -> bool) -> bool {
    (0..=subject.len()).any(|length| is_listed(&subject[..length]))
}

/// Iterates over the entries that differ. Both sides must be in the order of their keys.
pub fn differences<'a>(
    old: impl IntoIterator<Item = (&'a Vec<u8>, &'a Vec<u8>)>,
    new: impl IntoIterator<Item = (&'a Vec<u8>, &'a Vec<u8>)>,
) -> impl Iterator<Item = Difference<'a>> {
    let mut old = old.into_iter().peekable();
    let mut new = new.into_iter().peekable();
    let pairs = std::iter::from_fn(move || {
        let order = match (old.peek(), new.peek()) {
            (Some(old), Some(new)) => old.0.cmp(new.0),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let old = old.next_if(|_| order.is_le());
        let new = new.next_if(|_| order.is_ge());
        Some((
            old.or(new)?.0.as_slice(),
            old.map(|entry| entry.1.as_slice()),
            new.map(|entry| entry.1.as_slice()),
        ))
    });
    pairs.filter(|(_, old, new)| old != new)
}

impl Node {
    /// Returns this node's entries.
    pub fn shared_settings(&self) -> SharedSettings {
        let mut all = self.topic_and_broker_settings();
        for (id, configs) in self.state.all_group_configs() {
            all.extend(entries(prefix(GROUP, id.as_bytes()), configs));
        }
        for change in self.state.security().changes() {
            let (key, value) = security_entry(change);
            all.extend(value.map(|value| (key, value)));
        }
        all
    }

    /// Returns this node's entries before [`FIRST_GROUP_KEY`].
    pub fn topic_and_broker_settings(&self) -> SharedSettings {
        let of_topics = self
            .topics()
            .flat_map(|topic| entries(prefix(TOPIC, &topic.id.0), &topic.configs));
        of_topics
            .chain(entries(prefix(CLUSTER, &[]), self.state.cluster_configs()))
            .chain(entries(prefix(BROKER, &[]), self.state.broker_configs()))
            .collect()
    }

    /// Returns the bytes that the keys of a resource begin with; `None` for a topic that this node does not have.
    pub(super) fn key_prefix(&self, resource: &Resource) -> Option<Vec<u8>> {
        Some(match resource {
            Resource::Topic(name) => prefix(TOPIC, &self.topic_by_name(name)?.id.0),
            Resource::ClusterDefault => prefix(CLUSTER, &[]),
            Resource::Broker => prefix(BROKER, &[]),
            Resource::Group(id) => prefix(GROUP, id.as_bytes()),
        })
    }

    /// Returns the entries that a resource has with these settings.
    pub(super) fn entries_of(&self, resource: &Resource, configs: &Values) -> SharedSettings {
        let prefix = self.key_prefix(resource).into_iter();
        prefix.flat_map(|prefix| entries(prefix, configs)).collect()
    }

    pub(super) fn own_values(&self, resource: &Resource) -> Values {
        let own = self.overrides(resource).ok().flatten();
        own.cloned().unwrap_or_default()
    }

    /// Returns the commands that give this node the `wanted` entries, apart from those of topics that it does not have.
    pub fn adopt_settings(&self, wanted: &SharedSettings) -> Vec<Command> {
        self.adopt_differences(differences(&self.shared_settings(), wanted))
    }

    /// Returns the commands that give some entries their second value, with one command for each resource.
    pub fn adopt_differences<'a>(&self, differences: impl Iterator<Item = Difference<'a>>) -> Vec<Command> {
        let mut commands = Vec::new();
        let mut changed = BTreeMap::new();
        for (key, _, wanted) in differences {
            if let Some(removal) = key.strip_prefix(&[SECURITY]) {
                let command = Command::decode(wanted.unwrap_or(removal)).ok();
                commands.extend(command.filter(|command| matches!(command, Command::Security(_))));
            } else if let Ok((Some(resource), name)) = self.parse_key(key) {
                let configs: &mut Values = changed
                    .entry(resource)
                    .or_insert_with_key(|resource| self.own_values(resource));
                match wanted {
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

    /// Returns whether a key is that of a topic which this node does not have.
    pub fn lacks_topic_of(&self, key: &[u8]) -> bool {
        key.starts_with(&[TOPIC]) && matches!(self.parse_key(key), Ok((None, _)))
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
