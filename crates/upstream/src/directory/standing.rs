//! What each node announces in the directory, and what follows from that. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::rules::Live;
use super::table::{Phase, Table};

/// The settings of which the most cautious value holds at all nodes, each with its values from the most cautious on.
pub const AGREED_SETTINGS: [(&str, &[&str]); 4] = [
    ("elastic.mode", &["off", "queues", "slices"]),
    ("elastic.order", &["auto", "key", "none"]),
    ("elastic.handover", &["revoke", "seamless"]),
    ("elastic.commit.evidence", &["previous", "latest"]),
];

/// What clients need to know of a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Listener {
    /// A client is sent to the listeners of this name at the other nodes.
    pub name: String,
    /// `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.
    pub protocol: String,
    /// Its SASL mechanisms.
    pub mechanisms: BTreeSet<String>,
    /// Whether Kafka checks its logins.
    pub relays_logins: bool,
    /// Whether only the node's own machine can reach the advertised address.
    pub is_loopback: bool,
}

/// What a node was started with, as far as it concerns the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Profile {
    /// In the order of [`crate::nodes::Node::listeners`].
    pub listeners: Vec<Listener>,
    /// Its values of the [`AGREED_SETTINGS`].
    pub settings: BTreeMap<String, String>,
}

/// The kinds of [`Hindrance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    /// The node is shutting down.
    Stopping,
    /// An operator has drained it.
    Drained,
    /// Its listeners cannot serve the clients of the others.
    Unfit,
    /// No client has followed its work.
    Unreached,
    /// It has crashed repeatedly.
    Crashing,
    /// One that a later version has added.
    #[serde(other)]
    Other,
}

impl Cause {
    /// Returns its name in the API and the metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stopping => "stopping",
            Self::Drained => "drained",
            Self::Unfit => "unfit",
            Self::Unreached => "unreached",
            Self::Crashing => "crashing",
            Self::Other => "other",
        }
    }
}

/// Why a node gets no work, and gives away what it has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hindrance {
    /// Its kind.
    pub cause: Cause,
    /// A sentence for the operator.
    pub text: String,
}

/// One node. The entry outlives its process, so that the next one knows of a crash or a drain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeEntry {
    /// The shard and the term that it was written in. In any other, the node may be of a version that announces nothing.
    pub(crate) seat: (u16, i64),
    /// When the process started, in milliseconds since 1970.
    pub(crate) started_ms: u64,
    /// The number of processes in a row before this one that have crashed soon after their start.
    pub(crate) crashes: u32,
    pub(crate) profile: Profile,
    /// Whether a client has come to this process for its work.
    pub(crate) is_reached: bool,
    /// The names of the listeners that clients have used lately.
    pub(crate) used: BTreeSet<String>,
    pub(crate) hindrance: Option<Hindrance>,
    /// Set by an operator.
    pub(crate) is_drained: bool,
    /// An operator has overruled the hindrances of this process.
    pub(crate) is_forced: bool,
    /// Set once its settings have overruled another node's. They then hold while it takes no work or restarts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) caution: Option<Caution>,
}

/// How long the settings of a node that has left hold at the others, in milliseconds. A node that returns at another address
/// can have another id, so they must end.
const CAUTION_MS: u64 = 30 * 60_000;

/// The hold of one node's cautious settings on the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Caution {
    /// When it ends, in milliseconds since 1970; `None` until the node has left.
    until_ms: Option<u64>,
}

impl Caution {
    /// Returns what it is at `now_ms` for a node that has left; `None` if it has ended.
    pub(crate) fn in_absence(self, now_ms: u64) -> Option<Self> {
        let until_ms = self.until_ms.unwrap_or(now_ms + CAUTION_MS);
        (now_ms < until_ms).then_some(Self {
            until_ms: Some(until_ms),
        })
    }
}

impl NodeEntry {
    pub(crate) fn takes_work(&self) -> bool {
        !self.is_drained && self.hindrance.is_none()
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        self.hindrance.as_ref().map(|one| one.cause)
    }
}

impl Table {
    /// Returns what the present owner of a shard has announced.
    pub(crate) fn announced(&self, shard: u16) -> Option<&NodeEntry> {
        let entry = self.shards.get(&shard)?;
        self.nodes
            .get(&entry.node)
            .filter(|node| node.seat == (shard, entry.term))
    }

    pub(crate) fn is_reached(&self, shard: u16) -> bool {
        self.announced(shard).is_some_and(|node| node.is_reached)
    }
}

/// Returns the live shards whose nodes take work.
pub(crate) fn willing(table: &Table, live: &Live) -> Live {
    let takes_work = |shard: &u16| table.announced(*shard).is_none_or(NodeEntry::takes_work);
    live.iter().copied().filter(takes_work).collect()
}

/// Returns the shards that get work: the willing ones, or else all that are live.
pub(crate) fn receivers(table: &Table, live: &Live) -> Live {
    Some(willing(table, live))
        .filter(|willing| !willing.is_empty())
        .unwrap_or_else(|| live.clone())
}

/// Returns how `own` fails the clients of another node's listener.
fn mismatch(own: &Profile, theirs: &Listener) -> Option<String> {
    let Some(own) = own.listeners.iter().find(|one| one.name == theirs.name) else {
        return Some("this node has no listener of that name".to_owned());
    };
    let lacking = theirs.mechanisms.difference(&own.mechanisms).next();
    Some(if own.protocol != theirs.protocol {
        format!(
            "its protocol is {} there and {} here",
            theirs.protocol, own.protocol
        )
    } else if let Some(mechanism) = lacking {
        format!("this node lacks its SASL mechanism {mechanism}")
    } else if own.relays_logins != theirs.relays_logins {
        "this node has another upstream.auth".to_owned()
    } else if own.is_loopback && !theirs.is_loopback {
        "this node advertises a loopback address for it".to_owned()
    } else {
        return None;
    })
}

/// Returns why the node of shard `own` cannot serve the clients of the others. At least half of the nodes with clients
/// must say so, or one stray node could keep the proper ones out.
pub(crate) fn objection(table: &Table, live: &Live, own: u16, profile: &Profile) -> Option<String> {
    let others = live.iter().filter(|shard| **shard != own);
    let others = others.filter_map(|shard| Some((table.shards[shard].node, table.announced(*shard)?)));
    let verdicts = Vec::from_iter(
        others
            .filter(|(_, node)| !node.used.is_empty())
            .map(|(id, node)| {
                let mut used = node
                    .profile
                    .listeners
                    .iter()
                    .filter(|one| node.used.contains(&one.name));
                used.find_map(|one| {
                    let why = mismatch(profile, one)?;
                    Some(format!(
                        "node {id} has clients at its listener {}, and {why}",
                        one.name
                    ))
                })
            }),
    );
    let is_upheld = 2 * verdicts.iter().flatten().count() >= verdicts.len();
    verdicts.into_iter().flatten().next().filter(|_| is_upheld)
}

/// Returns whether `own` has a more cautious value than one of the `running` nodes.
pub(crate) fn overrules(table: &Table, running: &BTreeSet<i32>, own: &Profile) -> bool {
    let mut others = running
        .iter()
        .filter_map(|id| table.announced(table.shard_at(*id)?));
    others.any(|other| !stricter_values(&[own], &other.profile).is_empty())
}

/// Returns the settings of which a node that serves or has a [`Caution`] has a more cautious value than `own`, with the most
/// cautious.
pub(crate) fn cautious_values(table: &Table, own: &Profile) -> BTreeMap<&'static str, &'static str> {
    let serving = table.shards.values().filter(|one| one.phase == Phase::Serving);
    let serving = serving.filter_map(|one| table.nodes.get(&one.node));
    let cautious = table.nodes.values().filter(|one| one.caution.is_some());
    stricter_values(
        &Vec::from_iter(serving.chain(cautious).map(|one| &one.profile)),
        own,
    )
}

fn stricter_values(profiles: &[&Profile], own: &Profile) -> BTreeMap<&'static str, &'static str> {
    let stricter = |(name, values): (&'static str, &[&'static str])| {
        let rank = |profile: &Profile| {
            let value = profile.settings.get(name)?;
            values.iter().position(|one| one == value)
        };
        let least = profiles.iter().copied().filter_map(rank).min()?;
        (least < rank(own)?).then(|| (name, values[least]))
    };
    AGREED_SETTINGS.into_iter().filter_map(stricter).collect()
}
