//! Writes the history of a group. Joins, leaves and moves follow from the changes of the model, so no caller can forget one.

use std::collections::{BTreeMap, BTreeSet};

use super::change::GroupChange;
use super::state::{Generation, Kind};
use super::{GroupEdit, GroupView, Model, TopicPartition};
use crate::cursor::{ChainState, Cursor, Divided, Live};
use crate::group::history::{Event, EventKind, Extent, History, HistoryChange, SubscribedTopics};
use crate::ids::{Offset, TopicId};
use crate::security::host_of_origin;
use crate::slots::SlotSet;

/// The most bytes of an event's text. A client id alone can have 32 KiB.
const TEXT_BYTES_MAX: usize = 1_024;

/// The most resets in a row that are kept. A consumer that uses `assign()` commits as a tool does, and all the time.
const RESETS_IN_A_ROW_MAX: usize = 32;

/// What members get or give up in one change, by member and topic.
#[derive(Default)]
struct Moves(BTreeMap<(String, TopicId), Vec<(i32, Extent)>>);

impl Moves {
    fn add(&mut self, member: &str, tp: TopicPartition, extent: Extent) {
        self.0
            .entry((member.to_owned(), tp.0))
            .or_default()
            .push((tp.1, extent));
    }

    /// Adds what members own of a partition under `cursor` and not under `other`. The offsets of slots are the
    /// present ones, unless the split has ended.
    fn add_difference(
        &mut self,
        view: GroupView<'_>,
        tp: TopicPartition,
        cursor: Option<&Cursor>,
        other: Option<&Cursor>,
    ) {
        let other = as_split(other);
        let Some(split) = as_split(cursor) else {
            if let Some(owner) = view.sole_owner(tp).filter(|_| other.is_some()) {
                self.add(owner, tp, whole(cursor));
            }
            return;
        };
        let mut offsets = None;
        for (member, mut slots) in held_slots(split) {
            let kept = other.and_then(|other| other.chain_of(member));
            if let Some((_, chain)) = kept.filter(|(_, chain)| chain.state() == ChainState::Held) {
                slots.remove_all(&chain.slots());
            }
            if !slots.is_empty() {
                let latest = view.split_cursor(tp).unwrap_or(split);
                let offsets = offsets.get_or_insert_with(|| latest.resume(&Live::default()));
                self.add(
                    member,
                    tp,
                    Extent::of_split(split.slot_scheme().clone(), offsets.restricted(&slots)),
                );
            }
        }
    }

    /// Adds what members own of a partition now.
    fn add_present(&mut self, view: GroupView<'_>, tp: TopicPartition) {
        if view.is_split(tp) {
            self.add_difference(view, tp, view.cursor(tp), None);
        } else if let Some(owner) = view.sole_owner(tp) {
            self.add(owner, tp, whole(view.cursor(tp)));
        }
    }

    fn into_events(self, kind: EventKind) -> impl Iterator<Item = Event> {
        self.0
            .into_iter()
            .map(move |((member, topic_id), partitions)| Event {
                member,
                topic_id,
                partitions,
                ..Event::new(kind, "")
            })
    }
}

fn as_split(cursor: Option<&Cursor>) -> Option<&Divided> {
    match cursor? {
        Cursor::Divided(split) => Some(split),
        Cursor::Plain(_) => None,
    }
}

fn held_slots(split: &Divided) -> impl Iterator<Item = (&str, SlotSet)> {
    let held = split
        .chains()
        .filter(|(_, chain)| chain.state() == ChainState::Held);
    held.map(|(_, chain)| (chain.member(), chain.slots()))
}

fn whole(cursor: Option<&Cursor>) -> Extent {
    match cursor {
        Some(Cursor::Plain(unsplit)) if unsplit.offset >= 0 => Extent::Whole(Some(unsplit.offset)),
        _ => Extent::Whole(None),
    }
}

fn client(client_id: &str, origin: &str) -> String {
    format!(
        "client {client_id} at {}",
        host_of_origin(origin).trim_start_matches('/')
    )
}

fn membership(kind: EventKind, member: &str, client: &str) -> Event {
    Event {
        member: member.to_owned(),
        ..Event::new(kind, client)
    }
}

/// Iterates over an event for each member of `generation` that `other` lacks.
fn members_beyond(
    kind: EventKind,
    generation: &Generation,
    other: &Generation,
) -> impl Iterator<Item = Event> {
    let beyond = generation
        .members
        .iter()
        .filter(|(id, _)| !other.members.contains_key(*id));
    beyond.map(move |(id, member)| membership(kind, id, &client(&member.client_id, &member.client_host)))
}

/// Returns the entry of a leaving member's subscription, unless another member has a part of it.
fn ending_subscription(view: GroupView<'_>, member_id: &str) -> Option<Event> {
    let leaving = SubscribedTopics::of_members([&view.member(member_id)?.member]);
    let mut others = view.members().filter(|state| state.member.member_id != member_id);
    if others.any(|state| leaving.overlaps(&state.member)) {
        return None;
    }
    leaving.into_event()
}

/// Does what [`ending_subscription`] does, for the members of a generation that the next one lacks.
fn ending_subscription_of_generation(former: &Generation, next: &Generation) -> Option<Event> {
    let gone = former
        .members
        .iter()
        .filter(|(id, _)| !next.members.contains_key(*id));
    let leaving = SubscribedTopics::of_generation(&former.protocol_type, gone.map(|(_, member)| member))
        .filter(|leaving| !leaving.is_empty())?;
    let staying = SubscribedTopics::of_generation(&next.protocol_type, next.members.values())?;
    if !leaving.names.is_disjoint(&staying.names) {
        return None;
    }
    leaving.into_event()
}

/// What the history needs of the state before a change.
#[derive(Default)]
pub(super) struct Prior {
    events: Vec<Event>,
    /// The unsplit partitions whose owner may change, with that owner.
    owners: Vec<(TopicPartition, Option<String>)>,
}

impl Prior {
    /// Returns `None` for a change that the history does not show, such as a commit.
    pub(super) fn of(model: &Model, change: &GroupChange) -> Option<Self> {
        let view = || model.view(change.group());
        let mut prior = Self::default();
        match change {
            GroupChange::Member { member, .. } if view().member(&member.member_id).is_none() => {
                let client = client(&member.client_id, &member.client_host);
                prior
                    .events
                    .push(membership(EventKind::Join, &member.member_id, &client));
            }
            GroupChange::MemberGone { member_id, .. } => {
                prior.watch(view(), view().member(member_id)?.current.partitions());
                prior.events.extend(ending_subscription(view(), member_id));
                prior.events.push(membership(
                    EventKind::Leave,
                    member_id,
                    &view().client_of(member_id)?,
                ));
            }
            GroupChange::Current {
                member_id, current, ..
            } => {
                prior.watch(
                    view(),
                    &view().member(member_id)?.current.partitions() ^ &current.partitions(),
                );
            }
            GroupChange::Generation { generation, .. } => {
                let former = match view().state.map(|state| &state.kind) {
                    Some(Kind::Classic(former)) => former,
                    _ => &Generation::default(),
                };
                prior
                    .events
                    .extend(ending_subscription_of_generation(former, generation));
                prior
                    .events
                    .extend(members_beyond(EventKind::Leave, former, generation));
                prior
                    .events
                    .extend(members_beyond(EventKind::Join, generation, former));
            }
            GroupChange::Paused { paused, .. } => {
                let verb = if *paused { "paused" } else { "resumed" };
                prior.events.push(Event::new(
                    EventKind::Pause,
                    &format!("an operator {verb} the planner"),
                ));
            }
            GroupChange::NeverSplit { reason, .. } => {
                let text = match reason {
                    Some(reason) => &format!("the broker marked the group as not to be split: {reason}"),
                    None => "the broker's mark was cleared, so the group may be split again",
                };
                prior.events.push(Event::new(EventKind::Pause, text));
            }
            _ => return None,
        }
        Some(prior)
    }

    fn watch(&mut self, view: GroupView<'_>, partitions: BTreeSet<TopicPartition>) {
        let unsplit = partitions.into_iter().filter(|tp| !view.is_split(*tp));
        self.owners
            .extend(unsplit.map(|tp| (tp, view.sole_owner(tp).map(str::to_owned))));
    }

    /// Writes the events, once the change is made.
    pub(super) fn note(self, group: &mut GroupEdit<'_, '_>) {
        let view = group.view();
        let mut revoked = Moves::default();
        let mut assigned = Moves::default();
        for (tp, former) in self.owners {
            let owner = view.sole_owner(tp);
            if owner == former.as_deref() {
                continue;
            }
            if let Some(former) = former {
                revoked.add(&former, tp, whole(view.cursor(tp)));
            }
            if let Some(owner) = owner {
                assigned.add(owner, tp, whole(view.cursor(tp)));
            }
        }
        group.note_moves(EventKind::Revoke, revoked);
        group.note_moves(EventKind::Assign, assigned);
        for event in self.events {
            group.note(event);
        }
    }
}

impl<'a> GroupView<'a> {
    /// Returns the member that holds a partition, unless several do.
    fn sole_owner(self, tp: TopicPartition) -> Option<&'a str> {
        self.owners(tp)
            .filter(|owners| owners.len() == 1)?
            .first()
            .map(String::as_str)
    }

    fn client_of(self, member_id: &str) -> Option<String> {
        let member = &self.member(member_id)?.member;
        Some(client(&member.client_id, &member.client_host))
    }

    /// Returns the revocations that would take a partition from all its owners now, each with the client as its text.
    pub(crate) fn present_owners(self, tp: TopicPartition) -> Vec<Event> {
        let mut moves = Moves::default();
        moves.add_present(self, tp);
        let events = moves.into_events(EventKind::Revoke);
        events
            .filter_map(|event| {
                Some(Event {
                    text: self.client_of(&event.member)?,
                    ..event
                })
            })
            .collect()
    }
}

impl GroupEdit<'_, '_> {
    /// Adds an event about a partition to the history.
    pub(crate) fn note_in(&mut self, kind: EventKind, tp: TopicPartition, text: &str) {
        if let Some(topic) = self.topics().by_id(tp.0) {
            self.note(Event::of_topic(kind, topic.name, text));
        }
    }

    /// Adds a record that is kept from the group to the history.
    pub(crate) fn note_skip(&mut self, tp: TopicPartition, offset: Offset, text: &str) {
        if let Some(topic) = self.topics().by_id(tp.0) {
            self.note(Event {
                topic_id: tp.0,
                partitions: vec![(tp.1, Extent::Whole(Some(offset)))],
                ..Event::of_topic(EventKind::Skip, topic.name, text)
            });
        }
    }

    /// Adds a tool's commit to the history, if the group has one.
    pub(crate) fn note_reset(&mut self, topic: &str, offsets: &[(i32, Offset)]) {
        let has_room = |history: &History| history.trailing(EventKind::Reset) < RESETS_IN_A_ROW_MAX;
        if !offsets.is_empty() && self.model().histories.get(self.id).is_some_and(has_room) {
            self.note(Event::reset(topic, offsets));
        }
    }

    /// Adds a change of the coordinator. A history that begins with it also gets the offsets of all owners.
    pub(crate) fn note_takeover(&mut self, text: &str) {
        let view = self.view();
        let mut moves = Moves::default();
        if let Some(consumer) = view
            .consumer()
            .filter(|_| !view.model.histories.contains_key(view.id))
        {
            for tp in consumer.owners.keys() {
                moves.add_present(view, *tp);
            }
        }
        self.note(Event::new(EventKind::Takeover, text));
        self.note_moves(EventKind::Resume, moves);
    }

    /// Adds where the owners of partitions without a cursor begin. Call it before Kafka's offsets are copied.
    pub(crate) fn note_kafkas_offsets(&mut self, cursors: &[(TopicId, i32, Cursor)]) {
        let view = self.view();
        let mut moves = Moves::default();
        for (topic, partition, cursor) in cursors {
            let tp = (*topic, *partition);
            if let Some(owner) = view.sole_owner(tp).filter(|_| view.cursor(tp).is_none()) {
                moves.add(owner, tp, whole(Some(cursor)));
            }
        }
        self.note_moves(EventKind::Resume, moves);
    }

    /// Adds the moves that have led from the `former` cursor of a partition to its present one.
    pub(super) fn note_cursor_change(&mut self, tp: TopicPartition, former: &Cursor) {
        let view = self.view();
        let mut revoked = Moves::default();
        revoked.add_difference(view, tp, Some(former), view.cursor(tp));
        let mut assigned = Moves::default();
        assigned.add_difference(view, tp, view.cursor(tp), Some(former));
        self.note_moves(EventKind::Revoke, revoked);
        self.note_moves(EventKind::Assign, assigned);
    }

    fn note_moves(&mut self, kind: EventKind, moves: Moves) {
        for event in moves.into_events(kind) {
            if let Some(topic) = self.topics().by_id(event.topic_id) {
                self.note(Event {
                    topic: topic.name.to_owned(),
                    ..event
                });
            }
        }
    }

    /// Adds an event to the history. No history begins for a group that does not exist.
    pub(crate) fn note(&mut self, mut event: Event) {
        let history = self.model().histories.get(self.id);
        if history.is_none() && self.view().state.is_none() {
            return;
        }
        event.at_ms = self.now().wall_ms.max(history.map_or(i64::MIN, History::ends_ms));
        if !event.is_subscription() {
            event
                .text
                .truncate(event.text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        let id = history.map_or(0, History::next_id);
        self.change_history(HistoryChange::Append {
            id,
            event: Box::new(event),
        });
    }

    pub(crate) fn change_history(&mut self, change: HistoryChange) {
        let group = self.id.to_owned();
        self.record(GroupChange::History { group, change });
    }
}

impl Model {
    pub(crate) fn histories(&self) -> &BTreeMap<String, History> {
        &self.histories
    }

    pub(super) fn apply_to_history(&mut self, group: &str, change: &HistoryChange) {
        match change {
            HistoryChange::Append { id, event } => self
                .histories
                .entry(group.to_owned())
                .or_default()
                .append(*id, event),
            HistoryChange::Trim(bytes) => {
                if let Some(history) = self.histories.get_mut(group) {
                    history.trim(*bytes as usize);
                }
            }
            HistoryChange::Delete => {
                self.histories.remove(group);
                self.decisions.remove(group);
            }
        }
    }
}
