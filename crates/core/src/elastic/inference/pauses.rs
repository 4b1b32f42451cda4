//! Whether a member has paused, and whether a partition may be revoked from it now.
//!
//! A revocation that Kafka would not have made must not change what the application does. It would cancel a
//! `pause()`, repeat a seek or finished records, and change the offsets that a job compares with an end offset.

use std::collections::BTreeSet;

use super::Inference;
use crate::cursor::{Cursor, Fault};
use crate::elastic::clients::Clients;
use crate::elastic::delivery::is_offset_map;
use crate::elastic::ownership::Ownership;
use crate::elastic::planner::is_unresponsive;
use crate::elastic::steering::{Signs, Steering};
use crate::elastic::{Handover, MemberState, MemberView, Mode, Reading, Snapshot};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::{self, Member};
use crate::limits::CONSUMING_SIGN_MS;

const MAY_HAVE_PAUSED: &str = "it is not fetching or committing, so it may have paused the partition, \
    and a revocation would cancel the pause";
const PAUSED_OTHER: &str = "it has paused another partition, and its assignor revokes all partitions at once, \
    which would cancel the pause; the cooperative-sticky assignor does not";
const STEERS: &str = "it did not start at the committed offset after its last assignment, so it keeps its \
    position elsewhere and would seek again";
const WORKS_AHEAD: &str = "its commit lists records that it has finished beyond the committed offset, as \
    Confluent's Parallel Consumer does, and a split would deliver those again";
const NOTED_END: &str = "a member has looked up the end offset once and may stop there, which the offsets of a \
    slice would make it do early; `anabranch group split` splits all the same";

/// Everything that signs are read from.
#[derive(Clone, Copy)]
struct Sources<'a> {
    steering: &'a Steering,
    group: GroupView<'a>,
    clients: &'a Clients,
    ownership: &'a Ownership,
    now_ms: u64,
    /// How long a request counts as a sign that its member consumes. It spans two planning rounds.
    fresh_ms: u64,
}

impl Inference<'_> {
    /// Returns the holders that wait for more slots and may have paused since these were decided.
    pub(crate) fn silent_receivers(
        self,
        (clients, ownership, steering): (&Clients, &Ownership, &Steering),
        now_ms: u64,
        interval_ms: u64,
    ) -> Vec<(TopicPartition, String)> {
        let group = self.group;
        let sources = Sources::new(group, (clients, ownership, steering), now_ms, interval_ms);
        let mut waiting = ownership.waiting_holders(group);
        waiting.retain(|(tp, member_id)| {
            group
                .member(member_id)
                .is_some_and(|state| !sources.is_consuming(&sources.signs(&state.member, *tp)))
        });
        waiting
    }

    /// Adds to a snapshot which partitions must not be revoked, and which members must get no slots because they may have paused.
    pub(crate) fn annotate(
        self,
        (clients, ownership, steering): (&Clients, &Ownership, &Steering),
        snapshot: &mut Snapshot,
    ) {
        let group = self.group;
        let sources = Sources::new(
            group,
            (clients, ownership, steering),
            snapshot.now.mono_ms,
            snapshot.settings.interval_ms,
        );
        for member in group.members().map(|state| &state.member) {
            // Moving a whole partition is a revocation too.
            snapshot.dealt_by_number |= member.revocation_loss().is_some();
            if sources.has_stopped_fetching(member, snapshot)
                && let Some(view) = snapshot.members.get_mut(&member.member_id)
            {
                view.state = MemberState::Paused;
            }
        }
        // Without a member that needs work, slots that need an owner or several slices, the planner revokes nothing.
        let unowned = with_unowned_slots(snapshot);
        if unowned.is_empty()
            && !snapshot.members.values().any(MemberView::could_take_work)
            && !has_slices(snapshot)
        {
            return;
        }
        for state in group.members() {
            let member = &state.member;
            let held: Vec<(TopicPartition, Signs)> = state::partitions_of(&state.current.assigned)
                .map(|tp| (tp, sources.signs(member, tp)))
                .collect();
            let has_paused = |signs: &Signs| signs.is_drained && !signs.is_fetching;
            if let Some(view) = snapshot.members.get_mut(&member.member_id)
                && view.state == MemberState::Drained
                && held.iter().any(|(_, signs)| has_paused(signs))
            {
                view.state = MemberState::Paused;
            }
            let is_silent =
                |(tp, signs): &(TopicPartition, Signs)| unowned.contains(tp) && !sources.is_consuming(signs);
            if let Some(view) = snapshot.members.get_mut(&member.member_id)
                && view.takes()
                && held.iter().any(is_silent)
            {
                view.state = MemberState::Paused;
            }
            let revokes_all = !member.is_cooperative();
            let is_paused_alone = |signs: &Signs| has_paused(signs) && signs.is_left_out;
            let paused_one = held.iter().any(|(_, signs)| is_paused_alone(signs));
            let steers_one = revokes_all && held.iter().any(|(tp, signs)| sources.steers(member, *tp, signs));
            for (tp, signs) in &held {
                let has_records = |tp: &TopicPartition| {
                    let partition = snapshot
                        .topics
                        .get(&tp.0)
                        .and_then(|topic| topic.partitions.get(&tp.1));
                    partition.is_some_and(|partition| partition.remaining() > 0)
                };
                let has_backlog = has_records(tp);
                let is_quiet = || !ownership.siblings().of(group.id, *tp).iter().any(has_records);
                let reason = match () {
                    // A merge can wait, even if it is only work on another partition that keeps the member from fetching.
                    () if has_paused(signs) && is_quiet() => MAY_HAVE_PAUSED,
                    // It would be revoked together with a co-partitioned one that has a backlog.
                    () if !has_backlog && is_paused_alone(signs) => MAY_HAVE_PAUSED,
                    () if !has_backlog => continue,
                    () if sources.works_ahead(*tp) => WORKS_AHEAD,
                    () if steers_one || sources.steers(member, *tp, signs) => STEERS,
                    () if !sources.is_consuming(signs) => MAY_HAVE_PAUSED,
                    () if revokes_all && paused_one => PAUSED_OTHER,
                    () => continue,
                };
                let key = (member.member_id.clone(), tp.0, tp.1);
                snapshot.unrevocable.insert(key, reason.to_owned());
            }
        }
        sources.annotate_noted_ends(snapshot);
        for reason in snapshot.unrevocable.values_mut() {
            *reason = self.refusal(reason);
        }
        for (&topic, view) in &mut snapshot.topics {
            for (&partition, state) in &mut view.partitions {
                state.awaits_yield |= steering.is_merge_unconfirmed(group, (topic, partition));
            }
        }
    }
}

/// Returns whether some partition has several slices, or is a queue whose declaration was taken back.
fn has_slices(snapshot: &Snapshot) -> bool {
    snapshot.topics.values().any(|topic| {
        topic.partitions.values().any(|partition| {
            let Reading::Divided(split) = &partition.reading else {
                return false;
            };
            topic.settings.mode == Mode::Queues || split.shares.len() > 1
        })
    })
}

/// Returns the partitions with slots that a holder could get only by a revocation, and that no responsive member
/// is to get.
fn with_unowned_slots(snapshot: &Snapshot) -> BTreeSet<TopicPartition> {
    let mut found = BTreeSet::new();
    let topics = snapshot.topics.iter();
    for (topic, view) in topics.filter(|(_, view)| view.settings.handover == Handover::Revoke) {
        for (partition, state) in &view.partitions {
            if let Reading::Divided(split) = &state.reading
                && split.loose.iter().any(|loose| {
                    loose
                        .promised
                        .as_ref()
                        .is_none_or(|to| is_unresponsive(snapshot, to))
                })
            {
                found.insert((*topic, *partition));
            }
        }
    }
    found
}

impl<'a> Sources<'a> {
    /// `interval_ms` is the time between two planning rounds.
    fn new(
        group: GroupView<'a>,
        (clients, ownership, steering): (&'a Clients, &'a Ownership, &'a Steering),
        now_ms: u64,
        interval_ms: u64,
    ) -> Self {
        Self {
            steering,
            group,
            clients,
            ownership,
            now_ms,
            fresh_ms: CONSUMING_SIGN_MS.saturating_add(interval_ms / 2),
        }
    }

    fn signs(self, member: &Member, tp: TopicPartition) -> Signs {
        self.steering
            .signs(self.group, self.ownership, member, tp, self.now_ms)
    }

    /// Returns whether a member has left all its slices with records unfetched for `elastic.watchdog.fetch.ms`.
    /// One with uncommitted records does not count: clients fetch only what they have room for.
    fn has_stopped_fetching(self, member: &Member, snapshot: &Snapshot) -> bool {
        let id = &member.member_id;
        let Some(view) = snapshot
            .members
            .get(id)
            .filter(|view| view.state == MemberState::Busy)
        else {
            return false;
        };
        let assigned = self
            .group
            .member(id)
            .map(|state| state::partitions_of(&state.current.assigned));
        let mut with_records = assigned.into_iter().flatten().filter_map(|tp| {
            let topic = snapshot.topics.get(&tp.0)?;
            let partition = topic.partitions.get(&tp.1)?;
            let Reading::Divided(split) = &partition.reading else {
                return (partition.remaining() > 0).then_some(false);
            };
            let slice = split.shares.get(id).filter(|slice| slice.remaining > 0)?;
            let silent_ms = || {
                self.now_ms
                    .saturating_sub(self.signs(member, tp).slice_fetched_ms.max(view.since_ms))
            };
            let should_fetch = slice.handed_out == 0 && !slice.blind && !partition.awaits_yield;
            Some(should_fetch && silent_ms() >= topic.settings.watchdog_fetch_ms)
        });
        with_records.next() == Some(true) && with_records.all(|is_unfetched| is_unfetched)
    }

    /// Returns whether a member fetches a partition, or still works through what it has fetched.
    fn is_consuming(self, signs: &Signs) -> bool {
        if self.ownership.is_planted(Fault::PauseIgnored) {
            return true;
        }
        let has_advanced = signs
            .advanced_ms
            .is_some_and(|at_ms| self.now_ms <= at_ms.saturating_add(self.fresh_ms));
        signs.is_fetching || (has_advanced && !signs.is_drained)
    }

    /// Returns whether the owner of an unsplit partition went elsewhere than to its committed offset.
    fn steers(self, member: &Member, tp: TopicPartition, signs: &Signs) -> bool {
        !self.group.is_split(tp)
            && signs.advanced_ms.is_some()
            && (signs.has_unused_start || self.clients.has_not_asked(self.group.id, &member.member_id, tp))
    }

    /// Returns whether the last commit of an unsplit partition has an offset map, which a split drops.
    fn works_ahead(self, tp: TopicPartition) -> bool {
        matches!(self.group.cursor(tp), Some(Cursor::Plain(plain)) if is_offset_map(&plain.metadata))
    }

    /// Goes by the planner's holders: one that is in a rebalance may not have the partition at the moment.
    fn annotate_noted_ends(self, snapshot: &mut Snapshot) {
        let members = self.group.members().map(|state| &state.member);
        // Some libraries look up both ends at every assignment, whatever the application does.
        let members = Vec::from_iter(members.filter(|member| !member.recognised().habits().checks_start));
        for (&topic, view) in &snapshot.topics {
            for (&partition, state) in &view.partitions {
                if state.remaining() == 0 || !self.is_end_noted(&members, (topic, partition)) {
                    continue;
                }
                let holders: Vec<&String> = match &state.reading {
                    Reading::Plain(unsplit) => unsplit.holder.iter().collect(),
                    Reading::Divided(split) => split.shares.keys().collect(),
                };
                for holder in holders {
                    let entry = snapshot.unrevocable.entry((holder.clone(), topic, partition));
                    entry.or_insert_with(|| NOTED_END.to_owned());
                }
            }
        }
    }

    /// Returns whether a member has looked up an end offset once, and the group has not got there yet.
    fn is_end_noted(self, members: &[&Member], tp: TopicPartition) -> bool {
        if self.ownership.is_planted(Fault::NotedEndIgnored) {
            return false;
        }
        let lowest = self.ownership.positions(self.group).lowest(tp);
        members
            .iter()
            .any(|member| self.steering.noted_end(self.group, member, tp) > lowest)
    }
}
