//! Makes one history of the directory and the journals of its shards, for the oracles of a single broker.
//!
//! A change of a group is in that history once it is in the place that the directory names for the group's state:
//!
//! | the change is made | it counts |
//! |---|---|
//! | while the shard serves the group | when the journal stores it, or when a transfer with it is written |
//! | after the group's state was copied | only if the owner's term ends without that transfer |
//! | while the group arrives | when the transfer ends |
//!
//! Each journal also has a replica, which takes all its entries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use anabranch_core::codec::{Decoder, Encoder};
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{Node, Options, Parcel};
use anabranch_upstream::directory::Item;

use super::directory::{Table, Transfer};
use super::journals::{show, show_commands};
use crate::broker::upstream::node::Term;
use crate::oracle::replay::{Entry, compare_states};
use crate::oracle::{Verdict, Violation, moves};
use crate::run::Ctx;
use crate::sights::Sight;

/// The sentence about transfers.
const CARRIED: &str = "a group that moves between shards keeps exactly the state that it had";
/// The sentence about the table.
const PLACED: &str = "only a group that the directory has placed gets state";

/// What a state entry is about.
#[derive(Debug)]
pub(crate) enum Subject {
    Group(String),
    /// It replaces these groups.
    Parcel(Vec<String>),
    /// It creates or configures the topic of this name.
    Topic(String),
    Other,
}

impl Subject {
    pub(crate) fn of(entry: &[u8]) -> Self {
        match Command::decode(entry).expect("a node writes valid entries") {
            Command::Group(change) => Self::Group(change.group().to_owned()),
            // After its format and its kind, such an entry has the id of its group.
            Command::Share(_) => Self::Group(Decoder::new(&entry[2..]).string().unwrap_or_default()),
            Command::Replace(parcel) => Self::Parcel(groups_in(&parcel)),
            Command::CreateTopic { name, .. }
            | Command::SetConfigs {
                resource: Resource::Topic(name),
                ..
            } => Self::Topic(name),
            _ => Self::Other,
        }
    }
}

fn groups_in(parcel: &Parcel) -> Vec<String> {
    let mut encoder = Encoder::new();
    parcel.put(&mut encoder);
    let bytes = encoder.into_bytes();
    let mut d = Decoder::new(&bytes);
    let groups = d
        .list(Decoder::id)
        .and_then(|_topics| d.list(|d| d.string().and_then(|id| d.str_map().map(|_| id))));
    groups.expect("a parcel begins with its topics and groups")
}

/// An entry that an engine has appended.
#[derive(Debug)]
pub(crate) struct Appended {
    pub(crate) entry: Vec<u8>,
    pub(crate) subject: Subject,
    /// Its group is leaving the shard, and the copy of the group's state lacks it.
    pub(crate) is_after_copy: bool,
}

/// What a write of the directory has done.
pub(crate) enum Change {
    /// The owners of a journal up to this one have no lease any more.
    Closed(Term),
    /// A transfer has begun, in this journal.
    Sent(u16, Arc<Transfer>),
    Arrived(Arc<Transfer>),
}

pub(crate) struct Shards {
    pub(crate) table: Table,
    options: Options,
    replicas: BTreeMap<u16, Node>,
    /// The entries of each owner that its journal does not have yet.
    unwritten: BTreeMap<Term, VecDeque<Appended>>,
    /// Stored entries of groups that may yet count, by journal.
    undecided: BTreeMap<u16, Vec<(String, Vec<u8>)>>,
    pub(crate) changes: Vec<Change>,
}

impl Shards {
    pub(crate) fn new(options: Options) -> Self {
        Self {
            table: Table::default(),
            options,
            replicas: BTreeMap::new(),
            unwritten: BTreeMap::new(),
            undecided: BTreeMap::new(),
            changes: Vec::new(),
        }
    }

    fn empty_node(&self) -> Node {
        Node::new(self.options.clone()).expect("the configuration of the simulation is valid")
    }

    pub(crate) fn appended(&mut self, term: Term, entries: Vec<Appended>) {
        self.unwritten.entry(term).or_default().extend(entries);
    }

    /// Takes an entry of a write that counts in its journal.
    pub(super) fn stored(&mut self, ctx: &mut Ctx<'_>, term: Term, entry: Vec<u8>) {
        let journal = term.journal;
        let mut replica = self
            .replicas
            .remove(&journal)
            .unwrap_or_else(|| self.empty_node());
        replica.replay_state(&entry).expect("a node writes valid entries");
        self.replicas.insert(journal, replica);
        // An owner's first write does not come from its engine.
        let unwritten = self.unwritten.entry(term).or_default();
        let (subject, is_after_copy) = match unwritten.pop_front_if(|first| first.entry == entry) {
            Some(appended) => (appended.subject, appended.is_after_copy),
            None => (Subject::of(&entry), false),
        };
        let undecided = self.undecided.entry(journal).or_default();
        match subject {
            Subject::Group(id) if id != moves::GROUP => match self.table.journal_of(Item::Group(&id)) {
                Some(other) if other != journal => {}
                Some(_) if is_after_copy || self.table.home_of(Item::Group(&id)).is_none() => {
                    undecided.push((id, entry));
                }
                Some(_) => show(ctx, [Entry::State(entry)]),
                None => {
                    let detail = format!("the owner of {term:?} writes {:?}", Command::decode(&entry));
                    ctx.oracle.judge(Err(Violation::new(PLACED, detail)));
                }
            },
            Subject::Parcel(groups) => undecided.retain(|(id, _)| !groups.contains(id)),
            Subject::Topic(name) => self.follow_settings(ctx, &name),
            Subject::Group(_) | Subject::Other => {}
        }
    }

    /// Shows the settings that a topic has in its shard. Those are the ones that its splits go by.
    fn follow_settings(&self, ctx: &mut Ctx<'_>, name: &str) {
        let home = self.table.home_of(Item::Topic(name));
        let found = home.and_then(|journal| self.replicas.get(&journal)?.topic_by_name(name));
        if let Some((found, shown)) = found.zip(ctx.oracle.replay.node().topic_by_name(name))
            && found.id == shown.id
            && found.configs != shown.configs
        {
            let command = Command::SetConfigs {
                resource: Resource::Topic(name.to_owned()),
                configs: found.configs.clone(),
            };
            show_commands(ctx, &[command]);
        }
    }

    /// Takes a record of the directory's partition.
    pub(super) fn directory_stored(&mut self, ctx: &mut Ctx<'_>, record: &[u8]) {
        let Some(next) = self.table.after(record) else {
            return ctx.saw(Sight::DirectoryWriteVoid);
        };
        let before = std::mem::replace(&mut self.table, next);
        if before.version == 0 {
            self.changes.push(Change::Closed(Term {
                journal: 0,
                claim: i64::MAX - 1,
            }));
        }
        self.end_terms(ctx, &before);
        for (id, transfer) in self.table.transfers.clone() {
            match before.transfers.get(&id) {
                Some(known) if known.to != transfer.to => ctx.saw(Sight::TransferRedirected),
                Some(_) => {}
                None => self.begin_transfer(ctx, &before, transfer),
            }
        }
        for item in self.table.items() {
            if let Item::Topic(name) = item {
                self.follow_settings(ctx, name);
            }
        }
        for (id, transfer) in before.transfers {
            if !self.table.transfers.contains_key(&id) {
                self.end_transfer(ctx, transfer);
            }
        }
    }

    /// Decides on the entries of the owners that the table no longer names. None of their transfers can count any more.
    fn end_terms(&mut self, ctx: &mut Ctx<'_>, before: &Table) {
        for (&journal, old) in &before.shards {
            match self.table.shards.get(&journal) {
                Some(new) if new.claim == old.claim => continue,
                Some(_) => {}
                None => self.changes.push(Change::Closed(Term {
                    journal,
                    claim: old.claim,
                })),
            }
            let mut entries = self.undecided.remove(&journal).unwrap_or_default();
            entries.retain(|(id, _)| before.home_of(Item::Group(id)) == Some(journal));
            show(ctx, entries.into_iter().map(|(_, entry)| Entry::State(entry)));
        }
    }

    /// Removes and returns the undecided entries of some groups.
    fn decide(&mut self, journal: u16, groups: &BTreeSet<String>) -> Vec<Entry> {
        let undecided = self.undecided.entry(journal).or_default();
        let found = undecided.extract_if(.., |(id, _)| groups.contains(id));
        found.map(|(_, entry)| Entry::State(entry)).collect()
    }

    fn begin_transfer(&mut self, ctx: &mut Ctx<'_>, before: &Table, transfer: Arc<Transfer>) {
        let from = transfer.items().find_map(|item| before.journal_of(item));
        let from = from.unwrap_or(transfer.to);
        // A running owner copies its engine's state, which may be ahead of its journal.
        let owner = before.shards.get(&from).and(self.table.shards.get(&from));
        if let Some(claim) = owner.map(|owner| owner.claim) {
            self.show_unwritten(ctx, Term { journal: from, claim }, &transfer);
            self.decide(from, &transfer.groups);
        }
        let mut carried = self.empty_node();
        for topic in transfer.parcel.topics() {
            let (name, configs) = ((topic.name.as_str(), topic.id), topic.configs.clone());
            let command = carried.adopt_topic(ctx.world.now(), name, topic.partitions, configs);
            carried.apply(&command.expect("a parcel has valid topics"));
        }
        carried.apply(&Command::Replace(Box::new(transfer.parcel.clone())));
        let place = format!("the transfer from journal {from}");
        ctx.oracle.judge(compare(
            ctx.oracle.replay.node(),
            (&carried, &place),
            transfer.items(),
        ));
        self.changes.push(Change::Sent(from, transfer));
    }

    fn show_unwritten(&self, ctx: &mut Ctx<'_>, term: Term, transfer: &Transfer) {
        for appended in self.unwritten.get(&term).into_iter().flatten() {
            let is_carried = match &appended.subject {
                Subject::Group(id) => id != moves::GROUP && transfer.groups.contains(id),
                Subject::Topic(name) => {
                    let id_in = |node: &Node| node.topic_by_name(name).map(|topic| topic.id);
                    transfer.topics.contains(name)
                        && matches!(Command::decode(&appended.entry), Ok(Command::SetConfigs { .. }))
                        && self.replicas.get(&term.journal).and_then(id_in) == id_in(ctx.oracle.replay.node())
                }
                Subject::Parcel(_) | Subject::Other => false,
            };
            if is_carried && !appended.is_after_copy {
                ctx.saw(Sight::MovedAheadOfJournal);
                show(ctx, [Entry::State(appended.entry.clone())]);
            }
        }
    }

    fn end_transfer(&mut self, ctx: &mut Ctx<'_>, transfer: Arc<Transfer>) {
        show(ctx, self.decide(transfer.to, &transfer.groups));
        ctx.oracle.judge(self.check_journal(ctx, transfer.to));
        self.changes.push(Change::Arrived(transfer));
    }

    /// Checks that a journal has the state of the topics and groups that the table names it for.
    fn check_journal(&self, ctx: &Ctx<'_>, journal: u16) -> Verdict {
        let Some(replica) = self.replicas.get(&journal) else {
            return Ok(());
        };
        // The history may be ahead for a group that has left with unwritten entries, and behind for one that is leaving.
        let undecided = self.undecided.get(&journal).map_or(&[][..], Vec::as_slice);
        let is_settled = |item: &Item<'_>| {
            self.table.home_of(*item) == Some(journal)
                && match *item {
                    Item::Group(id) => undecided.iter().all(|(other, _)| other != id),
                    Item::Topic(_) => undecided.is_empty(),
                }
        };
        let place = format!("journal {journal}");
        compare(
            ctx.oracle.replay.node(),
            (replica, &place),
            self.table.items().filter(is_settled),
        )
    }

    /// Checks the state of an owner whose entries are all in its journal.
    pub(crate) fn check_owner(&self, ctx: &Ctx<'_>, journal: u16, node: &Node) -> Verdict {
        if let Some(replica) = self.replicas.get(&journal) {
            compare_states(node, replica, &format!("in journal {journal}"))?;
        }
        self.check_journal(ctx, journal)
    }
}

/// Checks that a place has the same state of some topics and groups as the history.
fn compare<'a>(
    history: &Node,
    (found, place): (&Node, &str),
    items: impl Iterator<Item = Item<'a>>,
) -> Verdict {
    for item in items {
        let difference = match item {
            Item::Group(moves::GROUP) => None,
            Item::Group(id) => {
                let groups = [found, history].map(|node| node.groups().groups().get(id));
                let starts = [found, history].map(|node| {
                    let positions = node.shares().groups().get(id).into_iter();
                    let positions = positions.flat_map(anabranch_core::share::ShareGroup::positions);
                    Vec::from_iter(positions.map(|(key, position)| (key, position.start())))
                });
                difference(&groups).or_else(|| difference(&starts))
            }
            Item::Topic(name) => history.topic_by_name(name).and_then(|topic| {
                difference(&[found, history].map(|node| {
                    let partitions = (0..topic.partitions()).map(|index| (topic.id, index));
                    Vec::from_iter(partitions.map(|tp| node.groups().largest_slice(tp)))
                }))
            }),
        };
        if let Some(difference) = difference {
            return Err(Violation::new(
                CARRIED,
                format!("{item:?} in {place}: {difference}"),
            ));
        }
    }
    Ok(())
}

fn difference<T: PartialEq + std::fmt::Debug>([found, expected]: &[T; 2]) -> Option<String> {
    (found != expected).then(|| format!("{found:?} instead of {expected:?}"))
}
