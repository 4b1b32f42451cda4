//! The nodes' own group in Kafka. It says which nodes live, and which should own which shard.
//!
//! It only says who *should* claim a shard. Safety rests on the journal's claims, not on this.
//!
//! A node that cannot write its journal leaves the group (`absence`) once another has shown that it can (`witness`).

mod absence;
#[cfg(test)]
mod tests;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use self::witness::{Outbox, Witness};

use self::absence::Absences;
use self::witness::Report;
use crate::Failure;
use crate::cluster::Cluster;
use crate::member::Member;

/// Kafka's default for `group.min.session.timeout.ms`. A dead node is noticed after this time.
pub const SESSION: Duration = Duration::from_secs(6);

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);

/// Short enough to find a new coordinator within a session.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// The highest data format of the journals that this node reads.
const FORMAT: u32 = anabranch_core::data_format::NEWEST;

/// A node does not start beside one that reads less than this data format.
const PEER_FORMAT_MIN: u32 = 8;

/// What a node announces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its broker id in Metadata.
    pub id: i32,
    /// The host and port of each listener, for shard 0. Shard `s` has each port plus `s`.
    pub listeners: Vec<(String, u16)>,
    /// The same for its HTTP port.
    pub http: Option<(String, u16)>,
    /// How many shards it is configured with.
    pub shards: u16,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.listeners.first() {
            Some((host, port)) => write!(f, "node {} at {host}:{port}", self.id),
            None => write!(f, "node {}", self.id),
        }
    }
}

/// The live nodes, and the owner of each shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// In the order of their ids.
    pub nodes: Vec<Node>,
    /// Node ids, by shard.
    pub owners: Vec<i32>,
}

impl Placement {
    /// Returns the node that should own a shard.
    pub fn owner(&self, shard: u16) -> Option<&Node> {
        let id = self.owners.get(usize::from(shard))?;
        self.nodes.iter().find(|node| node.id == *id)
    }
}

/// The metadata of a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Announcement {
    node: Node,
    /// The shards that it was given last, and in which generation.
    owned: Vec<u16>,
    generation: i32,
    /// Whether it can work with a [directory](crate::directory).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    spreads: bool,
    /// The highest data format that it reads; 0 from a node of 0.3.0 or older.
    #[serde(default)]
    format: u32,
    /// What it has just witnessed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reports: Vec<Report>,
}

/// The assignment of every member.
#[derive(Default, Serialize, Deserialize)]
struct Assignment {
    #[serde(flatten)]
    placement: Placement,
    /// The nodes that can work with a directory. A leader that cannot lists none.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    spreading: BTreeSet<i32>,
    /// The format of each node. A leader of 0.3.0 or older lists none.
    #[serde(default)]
    formats: Vec<(i32, u32)>,
    /// The members' reports that count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reports: Vec<Report>,
}

impl Assignment {
    fn older_nodes(&self) -> Vec<i32> {
        let older = self
            .placement
            .nodes
            .iter()
            .filter(|node| self.format_of(node) < FORMAT);
        older.map(|node| node.id).collect()
    }

    /// Returns why the node `own` must not start beside the others; `None` if it may.
    fn refusal(&self, own: i32) -> Option<String> {
        let nodes = self.placement.nodes.iter();
        let too_old = nodes.filter(|node| node.id != own && self.format_of(node) < PEER_FORMAT_MIN);
        let names = Vec::from_iter(too_old.map(ToString::to_string));
        (!names.is_empty()).then(|| {
            format!(
                "this node works only beside release 0.7.0 or later, and {} cannot read data format {PEER_FORMAT_MIN}; \
                 stop all older nodes, then start this one again (a node that was killed counts for {} s)",
                names.join(", "),
                SESSION.as_secs()
            )
        })
    }

    /// Returns the highest data format that a node reads; 0 if it has announced none.
    fn format_of(&self, node: &Node) -> u32 {
        let listed = self.formats.iter().find(|(id, _)| *id == node.id);
        listed.map_or(0, |(_, format)| *format)
    }
}

/// Returns the node that a member's metadata announces.
pub fn announced(metadata: &[u8]) -> Option<Node> {
    Some(serde_json::from_slice::<Announcement>(metadata).ok()?.node)
}

/// Spreads the shards evenly, and moves as few as that allows.
fn place(mut members: Vec<Announcement>) -> Placement {
    // Of two that name a shard, the one with the later assignment is right.
    members.sort_by_key(|member| (std::cmp::Reverse(member.generation), member.node.id));
    let shards = members.iter().map(|member| member.node.shards).max().unwrap_or(0);
    let serves = |member: &Announcement, shard: u16| shard < member.node.shards;
    let mut owners: Vec<Option<usize>> = (0..shards)
        .map(|shard| {
            members
                .iter()
                .position(|member| serves(member, shard) && member.owned.contains(&shard))
        })
        .collect();
    let mut loads = vec![0; members.len()];
    owners.iter().flatten().for_each(|owner| loads[*owner] += 1);
    // First the shards without an owner, then those of nodes with at least two more than another.
    for only_orphans in [true, false, false] {
        for (shard, owner) in (0..shards).zip(&mut owners) {
            let able = (0..members.len()).filter(|index| serves(&members[*index], shard));
            let Some(least) = able.min_by_key(|index| loads[*index]) else {
                continue;
            };
            let busiest = loads.iter().copied().max().unwrap_or(0);
            match *owner {
                Some(current) if only_orphans || loads[current] < busiest.max(loads[least] + 2) => continue,
                Some(current) => loads[current] -= 1,
                None => {}
            }
            loads[least] += 1;
            *owner = Some(least);
        }
    }
    let owners = owners
        .iter()
        .map(|owner| owner.map_or(-1, |index| members[index].node.id))
        .collect();
    let nodes: BTreeMap<i32, Node> = members
        .into_iter()
        .map(|member| (member.node.id, member.node))
        .collect();
    Placement {
        nodes: nodes.into_values().collect(),
        owners,
    }
}

/// The placement as this node knows it.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// Empty before the first assignment. It lacks this node while that stays away because it cannot write its journal.
    pub placement: Placement,
    /// When the last request was sent whose response showed that the placement is current. After this node has missed a
    /// placement it is `None` until the next heartbeat.
    pub confirmed_at: Option<Instant>,
    /// The nodes that cannot read this version's newest data format.
    pub older_nodes: Vec<i32>,
}

impl View {
    pub(crate) fn has_node(&self, id: i32) -> bool {
        self.placement.nodes.iter().any(|node| node.id == id)
    }
}

/// This node's membership.
pub struct Membership {
    member: Member,
    node: Node,
    view: watch::Sender<View>,
    /// `None` unless this node can work with a directory.
    spreading: Option<watch::Sender<BTreeSet<i32>>>,
    absence: watch::Sender<Option<String>>,
    absences: Absences,
}

impl Membership {
    /// Creates a member that has not joined. A node that restarts under the same `instance` takes its former place at once.
    pub fn new(cluster: Arc<Cluster>, group: &str, instance: &str, node: Node) -> Self {
        let member = Member {
            cluster,
            group: group.to_owned(),
            instance: instance.to_owned(),
            protocol_type: "anabranch",
            protocol: "shards-1".to_owned(),
            session: SESSION,
            id: String::new(),
            generation: -1,
        };
        Self {
            member,
            node,
            view: watch::Sender::default(),
            spreading: None,
            absence: watch::Sender::default(),
            absences: Absences::default(),
        }
    }

    /// Returns the view, which changes with every heartbeat.
    pub fn view(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    /// Returns why this node stays away from the group; `None` while it does not.
    pub fn absence(&self) -> watch::Receiver<Option<String>> {
        self.absence.subscribe()
    }

    /// Announces that this node can work with a directory. Returns the nodes that can, which change before the view does.
    pub fn offer_spreading(&mut self) -> watch::Receiver<BTreeSet<i32>> {
        self.spreading.get_or_insert_default().subscribe()
    }

    /// Stays in the group. Returns the reason if only an operator can get it back in.
    pub async fn run(&mut self) -> String {
        let (mut is_assigned, mut generation, mut failing_since) = (false, -1, None::<Instant>);
        let runtime = self.member.cluster.runtime.clone();
        let mut may_be_former = true;
        loop {
            let sent_at = runtime.now();
            let reports = self.member.cluster.shared.reports.recent(sent_at);
            is_assigned &= reports.is_empty();
            let result = match is_assigned {
                true => self.member.heartbeat(HEARTBEAT_TIMEOUT).await.map(|()| None),
                false => self.join(generation, reports).await.map(Some),
            };
            // The former assignment that a restarted node gets may have a report about its former process.
            if let Ok(Some(assignment)) = &result
                && generation >= 0
                && self.heed(&assignment.reports).await
            {
                generation = self.member.generation;
                continue;
            }
            match result {
                // Kafka gives a restarted node its former assignment, which may have its former addresses and abilities.
                Ok(Some(assignment))
                    if !assignment.placement.nodes.contains(&self.node)
                        || (may_be_former && !self.lists_abilities(&assignment)) =>
                {
                    (generation, may_be_former) = (generation.saturating_sub(1), false);
                }
                Ok(assignment) => {
                    let has_missed = self.view.borrow().confirmed_at.is_some()
                        && assignment.is_some()
                        && !matches!(self.member.generation.checked_sub(generation), Some(0 | 1));
                    // The view is empty until this node has taken part.
                    if self.view.borrow().placement.nodes.is_empty()
                        && let Some(refusal) = assignment.as_ref().and_then(|it| it.refusal(self.node.id))
                    {
                        return refusal;
                    }
                    let older_nodes = assignment.as_ref().map(Assignment::older_nodes);
                    let placement = assignment.map(
                        |Assignment {
                             placement, spreading, ..
                         }| {
                            if let Some(sender) = &self.spreading {
                                sender.send_replace(spreading);
                            }
                            placement
                        },
                    );
                    (is_assigned, generation, failing_since) = (true, self.member.generation, None);
                    self.view.send_modify(|view| {
                        view.placement = placement.unwrap_or_else(|| std::mem::take(&mut view.placement));
                        if let Some(older_nodes) = older_nodes {
                            view.older_nodes = older_nodes;
                        }
                        view.confirmed_at = (!has_missed).then_some(sent_at);
                    });
                }
                Err(Failure::Rejected(
                    ErrorCode::RebalanceInProgress
                    | ErrorCode::IllegalGeneration
                    | ErrorCode::UnknownMemberId,
                )) => {
                    if std::mem::take(&mut is_assigned) {
                        continue;
                    }
                }
                Err(Failure::Rejected(ErrorCode::InvalidSessionTimeout))
                    if self.member.session < 8 * SESSION =>
                {
                    self.member.session += SESSION;
                }
                Err(Failure::Rejected(ErrorCode::FencedInstanceId)) if is_assigned => {
                    return format!(
                        "another process has joined the group {} as {}; give each node its own address or node.id",
                        self.member.group, self.member.instance
                    );
                }
                Err(failure)
                    if generation < 0
                        && !failure.is_transient()
                        && self.view.borrow().confirmed_at.is_none() =>
                {
                    return format!("cannot join the group {} in Kafka: {failure}", self.member.group);
                }
                Err(failure) => {
                    if runtime.now() - *failing_since.get_or_insert(sent_at) > 5 * SESSION {
                        tracing::warn!(
                            "this node cannot reach its group {} in Kafka: {failure}",
                            self.member.group
                        );
                        failing_since = None;
                    }
                }
            }
            runtime.wait(HEARTBEAT_INTERVAL).await;
        }
    }

    /// Returns whether an assignment knows what this node can do.
    fn lists_abilities(&self, assignment: &Assignment) -> bool {
        assignment.spreading.contains(&self.node.id) == self.spreading.is_some()
            && assignment.format_of(&self.node) == FORMAT
    }

    async fn join(&mut self, generation: i32, reports: Vec<Report>) -> Result<Assignment, Failure> {
        let owned = {
            let view = self.view.borrow();
            let is_own = |shard: &u16| {
                view.placement
                    .owner(*shard)
                    .is_some_and(|node| node.id == self.node.id)
            };
            (0..self.node.shards).filter(is_own).collect()
        };
        let announcement = Announcement {
            node: self.node.clone(),
            owned,
            generation,
            spreads: self.spreading.is_some(),
            format: FORMAT,
            reports,
        };
        let joined = self.member.join(json(&announcement)).await?;
        let mut assignments = Vec::new();
        if joined.leader == joined.member_id && !joined.skip_assignment {
            let members = joined
                .members
                .iter()
                .filter_map(|member| serde_json::from_slice(&member.metadata).ok());
            let members: Vec<Announcement> = members.collect();
            let spreading = members
                .iter()
                .filter(|one| one.spreads)
                .map(|one| one.node.id)
                .collect();
            let formats = members.iter().map(|one| (one.node.id, one.format)).collect();
            // Kafka repeats the former metadata of a static member that has not joined in time.
            let present = members
                .iter()
                .filter(|one| one.generation == joined.generation_id - 1);
            let reports = witness::uphold(present.map(|one| (one.node.id, &one.reports[..])));
            let placement = json(&Assignment {
                formats,
                reports,
                placement: place(members),
                spreading,
            });
            assignments.extend(
                joined
                    .members
                    .into_iter()
                    .map(|member| (member.member_id, placement.clone())),
            );
        }
        let assignment = self.member.sync(assignments).await?;
        self.member.cluster.shared.reports.remove(&announcement.reports);
        Ok(serde_json::from_slice(&assignment).unwrap_or_default())
    }

    /// Leaves, so that the other nodes take over without waiting for the session to end.
    pub async fn leave(&mut self) {
        if let Err(failure) = self.member.leave().await {
            tracing::warn!(
                "the other nodes take over only after {} s: {failure}",
                self.member.session.as_secs()
            );
        }
    }
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).unwrap_or_default().into()
}
