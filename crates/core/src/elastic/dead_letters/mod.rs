//! Finds the record at which the members of a consumer group fail, if the group has a dead-letter topic (ADR 0027).
//!
//! A *failure* is the departure of a member with uncommitted records. From the second one at the same records on, a member
//! gets those *suspects* in portions, and each further failure narrows them to one portion. A record is given up when it was
//! a suspect in as many failures as the delivery limit, and the member's only record in the last two. It then waits for its
//! letter, and is skipped once that is durable.
//!
//! - `search`: the suspects; `deliveries`: what each member has; `fetches`: what it gets next; `parking`: the skip.
//!
//! All state is volatile: after a restart the record is found again, and may get a second letter.

mod deliveries;
mod fetches;
mod parking;
mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use fetches::{SearchLimit, Sent};
pub use parking::{FailingRecord, FailingState};

use super::Elastic;
use crate::group::Connection;
use crate::group::hooks::Event;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::{Offset, TopicId};
use crate::limits::DEAD_LETTERS_IN_A_ROW_MAX;
use deliveries::{Cursors, Deliveries};
use search::{PendingLetter, Search};

/// The groups with a dead-letter topic. An entry outlives its group, which a node forgets when the last member has failed.
#[derive(Debug, Default)]
pub(crate) struct DeadLetters {
    groups: BTreeMap<String, Watch>,
    by_topic: BTreeMap<TopicId, BTreeSet<String>>,
    /// The groups in which a record may wait for its letter.
    parking: BTreeSet<String>,
}

/// One such group.
#[derive(Debug, Default)]
struct Watch {
    delivery_limit: i16,
    members: BTreeMap<String, Deliveries>,
    searches: Vec<Search>,
    /// The records that were given up since a member last committed one: in the group, and in each partition.
    in_a_row: usize,
    in_a_row_of: BTreeMap<TopicPartition, usize>,
    /// The offsets at which an owner that has yet to revoke would fetch a skipped record, and until when that is withheld.
    passed: BTreeMap<TopicPartition, (Range<Offset>, u64)>,
    letters: u64,
}

impl DeadLetters {
    /// Drops the state of a group that has no dead-letter topic any more.
    pub(crate) fn forget_group(&mut self, group: &str) {
        if self.groups.remove(group).is_some() {
            self.parking.remove(group);
            self.by_topic.retain(|_, groups| {
                groups.remove(group);
                !groups.is_empty()
            });
        }
    }

    pub(crate) fn watches(&self, topic: TopicId) -> bool {
        self.by_topic.contains_key(&topic)
    }

    pub(crate) fn connection_closed(&mut self, connection: Connection) {
        for deliveries in self
            .groups
            .values_mut()
            .flat_map(|watch| watch.members.values_mut())
        {
            deliveries.connection_closed(connection);
        }
    }
}

impl Watch {
    fn deliveries(&mut self, member_id: &str) -> &mut Deliveries {
        self.members.entry(member_id.to_owned()).or_default()
    }

    fn is_proven(&self, search: &Search) -> bool {
        search.failures >= self.delivery_limit && search.failures_alone >= 2
    }

    /// Returns whether every record seems to fail, as in an outage of a service that the application needs.
    fn is_suspended(&self, tp: TopicPartition) -> bool {
        self.in_a_row.max(self.in_a_row_of.get(&tp).copied().unwrap_or(0)) >= DEAD_LETTERS_IN_A_ROW_MAX
    }

    /// Drops the suspects that are committed, skipped or deleted.
    fn drop_finished(&mut self, cursors: Cursors<'_>) {
        let Cursors {
            group,
            ownership,
            topics,
        } = cursors;
        self.searches.retain(|search| {
            search.suspects.iter().any(|(tp, span)| {
                let lowest = ownership.positions(group).lowest(*tp).unwrap_or(0);
                let from = lowest.max(topics.log_start(tp.0, tp.1)).max(span.offsets.start);
                let from = group.first_unskipped(*tp, from);
                let ends_with_record = !span.is_of_slice || !span.records.is_empty();
                from < span.offsets.end
                    && (ends_with_record || topics.records_between(tp.0, tp.1, from, span.offsets.end) > 0)
            })
        });
    }

    /// Notes a departure. Returns a warning if it begins a search, or if it would give up one record too many.
    fn member_failed(&mut self, cursors: Cursors<'_>, member_id: &str) -> Option<String> {
        let held = self
            .members
            .remove(member_id)
            .unwrap_or_default()
            .uncommitted(cursors, member_id);
        let (tp, offset) = search::note_failure(&mut self.searches, held)?.first()?;
        let place = format!("offset {offset} of {}-{}", cursors.topics.by_id(tp.0)?.name, tp.1);
        let search = self.searches.last()?;
        if !self.is_proven(search) {
            return (search.failures == 2).then(|| {
                format!("two members have left without committing {place}; their records are delivered in portions, to find one that fails")
            });
        }
        if crate::limits::reached::DEAD_LETTERS_IN_A_ROW_MAX.when(self.is_suspended(tp)) {
            return Some(format!(
                "the record at {place} gets no dead letter: no record was committed between the last {DEAD_LETTERS_IN_A_ROW_MAX} letters; \
                 check the services that the application needs"
            ));
        }
        self.searches.last_mut()?.letter = Some(PendingLetter::default());
        self.in_a_row += 1;
        *self.in_a_row_of.entry(tp).or_default() += 1;
        None
    }
}

impl Elastic {
    /// Follows the members of a group that has a dead-letter topic. Call it before a departure frees the member's slices.
    pub(super) fn watch_failures(&mut self, group: &mut GroupEdit<'_, '_>, event: Event<'_>) {
        let view = group.view();
        let (member_id, has_failed) = match event {
            Event::MemberRemoved { member_id, .. } | Event::MemberReplaced { old: member_id, .. } => {
                (member_id, true)
            }
            // Kafka assigns the partitions of a dead member to another before the node learns of its removal.
            Event::AssignmentChanged { member_id, before } => {
                let has_lost = || {
                    before
                        .partitions()
                        .iter()
                        .any(|tp| !view.is_owner(*tp, member_id))
                };
                (
                    member_id,
                    view.passed().is_some() && !self.clients.is_connected(view.id, member_id) && has_lost(),
                )
            }
            Event::Joined { member_id, .. } | Event::Seen { member_id, .. } => (member_id, false),
            _ => return,
        };
        let Some(delivery_limit) = group.topics().dead_letter_limit(view.id) else {
            return;
        };
        let all = &mut self.dead_letters;
        let watch = all.groups.entry(view.id.to_owned()).or_default();
        let cursors = Cursors {
            group: view,
            ownership: &self.ownership,
            topics: group.topics(),
        };
        watch.delivery_limit = delivery_limit;
        watch.drop_finished(cursors);
        if has_failed {
            let warning = watch.member_failed(cursors, member_id);
            if watch.searches.iter().any(|search| search.letter.is_some()) {
                all.parking.insert(view.id.to_owned());
            }
            if let Some(warning) = warning {
                group.warn(warning);
            }
        } else if let Some(state) = view.member(member_id) {
            for topic in state.current.assigned.keys() {
                all.by_topic.entry(*topic).or_default().insert(view.id.to_owned());
            }
            if matches!(event, Event::Joined { .. }) && !state.member.is_cooperative() {
                watch.members.remove(member_id);
            } else if let Some(deliveries) = watch.members.get_mut(member_id) {
                deliveries.retain_partitions(|tp| view.is_owner(tp, member_id));
            }
        }
    }

    /// Counts the uncommitted records in a member's slices of a partition; 0 unless its group has a dead-letter topic.
    pub(super) fn watched_in_slice(&self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> u64 {
        let chain = self
            .dead_letters
            .groups
            .get(group.id)
            .and_then(|_| group.held_chain(tp, member_id));
        chain.map_or(0, |(name, _)| {
            self.ownership.positions(group).uncommitted(tp, name)
        })
    }

    /// Notes a commit of a log offset, before it is stored.
    pub(super) fn watch_commit(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        offset: Offset,
    ) {
        let Some(watch) = self.dead_letters.groups.get_mut(group.id) else {
            return;
        };
        if member_id.is_empty() {
            watch.searches.retain(|search| !search.suspects.contains_key(&tp));
            watch.passed.remove(&tp);
        }
        // Without a cursor a node does not know whether the offset is new; the member's next commit shows that.
        let from = self
            .ownership
            .positions(group.view())
            .lowest(tp)
            .unwrap_or(offset)
            .max(0);
        if from < offset {
            watch
                .searches
                .iter_mut()
                .for_each(|search| search.note_commit(tp));
        }
        let passes_only_markers = watch
            .members
            .get(member_id)
            .is_some_and(|one| one.had_no_record(tp, from..offset));
        if from < offset
            && !passes_only_markers
            && group.topics().records_between(tp.0, tp.1, from, offset) > 0
        {
            self.note_progress(group, tp, member_id);
        }
    }

    /// Notes that a member has committed a record, and wakes its fetches that wait for that.
    pub(super) fn note_progress(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
    ) {
        let Some(watch) = self.dead_letters.groups.get_mut(group.id) else {
            return;
        };
        // An outage may be over, and its failures prove nothing.
        if std::mem::take(&mut watch.in_a_row) > 1 {
            for search in &mut watch.searches {
                search.failures_alone = 0;
            }
        }
        watch.in_a_row_of.remove(&tp);
        if watch
            .members
            .get_mut(member_id)
            .is_some_and(|one| one.waiting_since_ms.take().is_some())
        {
            let owned = group
                .view()
                .member(member_id)
                .map(|state| state.current.partitions());
            group.effects().moved.extend(owned.into_iter().flatten());
        }
    }
}
