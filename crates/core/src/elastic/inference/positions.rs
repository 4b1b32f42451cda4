//! Whether a member relies on its position in a way that a revocation would break.
//!
//! A revocation that Kafka would not have made must not change what the application does. It would repeat a seek or
//! finished records, and change the offsets that a job compares with an end offset.

use super::Inference;
use crate::cursor::{Cursor, Fault};
use crate::elastic::clients::Clients;
use crate::elastic::delivery::is_offset_map;
use crate::elastic::ownership::Ownership;
use crate::elastic::pauses::{has_records, may_move_slots};
use crate::elastic::steering::Steering;
use crate::elastic::{Reading, Snapshot};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::{self, Member};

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
}

impl Inference<'_> {
    /// Adds to a snapshot which partitions must not be revoked.
    pub(crate) fn annotate(
        self,
        (clients, ownership, steering): (&Clients, &Ownership, &Steering),
        snapshot: &mut Snapshot,
    ) {
        let group = self.group;
        let sources = Sources {
            steering,
            group,
            clients,
            ownership,
            now_ms: snapshot.now.mono_ms,
        };
        // Moving a whole partition is a revocation too.
        snapshot.dealt_by_number |= group
            .members()
            .any(|state| state.member.revocation_loss().is_some());
        if !may_move_slots(snapshot) {
            return;
        }
        for state in group.members() {
            let member = &state.member;
            let held = || state::partitions_of(&state.current.assigned);
            let steers_one = !member.is_cooperative() && held().any(|tp| sources.steers(member, tp));
            for tp in held() {
                let sign = match () {
                    () if !has_records(snapshot, tp) => continue,
                    () if sources.works_ahead(tp) => WORKS_AHEAD,
                    () if steers_one || sources.steers(member, tp) => STEERS,
                    () => continue,
                };
                let key = (member.member_id.clone(), tp.0, tp.1);
                snapshot.unrevocable.insert(key, self.refusal(sign));
            }
        }
        sources.annotate_noted_ends(self, snapshot);
        for (&topic, view) in &mut snapshot.topics {
            for (&partition, state) in &mut view.partitions {
                state.awaits_yield |= steering.is_merge_unconfirmed(group, (topic, partition));
            }
        }
    }
}

impl Sources<'_> {
    /// Returns whether the owner of an unsplit partition went elsewhere than to its committed offset.
    fn steers(self, member: &Member, tp: TopicPartition) -> bool {
        let signs = self
            .steering
            .signs(self.group, self.ownership, member, tp, self.now_ms);
        !self.group.is_split(tp)
            && signs.advanced_ms.is_some()
            && (signs.has_unused_start || self.clients.has_not_asked(self.group.id, &member.member_id, tp))
    }

    /// Returns whether the last commit of an unsplit partition has an offset map, which a split drops.
    fn works_ahead(self, tp: TopicPartition) -> bool {
        matches!(self.group.cursor(tp), Some(Cursor::Plain(plain)) if is_offset_map(&plain.metadata))
    }

    /// Goes by the planner's holders: one that is in a rebalance may not have the partition at the moment.
    fn annotate_noted_ends(self, inference: Inference<'_>, snapshot: &mut Snapshot) {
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
                    entry.or_insert_with(|| inference.refusal(NOTED_END));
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
