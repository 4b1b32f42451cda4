//! Shows the oracles what a planning round has moved: against a pause, in co-partitioned topics, or in a group that is
//! not enabled.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::Cursor;
use anabranch_core::elastic::Entry;
use anabranch_core::group::state::Sharing;

use super::Process;
use crate::oracle::boundary::Boundary;
use crate::oracle::commits::Key;
use crate::oracle::enabling::{self, Targets};
use crate::oracle::exemptions::Exemption;
use crate::oracle::joins::Joins;
use crate::oracle::steering::{EVIDENT_MS, PAUSE};
use crate::oracle::{Violation, joins};
use crate::plan::JOINING_GROUP;
use crate::run::Ctx;
use crate::sights::Sight;

/// What was so before a planning round.
pub(super) struct BeforeRound {
    /// The evident pauses of partitions that their members were to keep.
    pauses: Vec<(Key, String)>,
    targets: Targets,
    disabled_sharers: BTreeMap<Key, usize>,
    joins: Option<Joins>,
    /// The id of the newest entry in the decision log of the group that joins.
    last_entry: Option<u64>,
}

impl Process {
    pub(super) fn before_round(&self, ctx: &mut Ctx<'_>) -> BeforeRound {
        let mut pauses = ctx.oracle.steering.evident_pauses(ctx.world.elapsed_ms());
        // While responses are held back no member can fetch, so a pause does not show.
        let can_show = self.time.stood_at_ms + EVIDENT_MS < ctx.world.now().mono_ms;
        // The start of a deferral is an operator's request, which the following rounds carry out.
        let is_starting = |id: &str| {
            let groups = self.node().groups();
            let mut cursors = groups
                .groups()
                .get(id)
                .into_iter()
                .flat_map(|group| group.cursors.values());
            groups.is_deferring(id) && cursors.all(|cursor| Boundary::of(cursor).is_none())
        };
        pauses.retain(|(key, member)| can_show && self.keeps(key, member) && !is_starting(&key.0));
        let disabled_sharers = enabling::disabled_sharers(self.node());
        if disabled_sharers.values().any(|sharers| *sharers > 1) {
            ctx.saw(Sight::DisabledInSplit);
        }
        // A node plans for several groups, so there a call of the planner need not be a round of the one that joins.
        let watches_joins = ctx.oracle.callbacks.topics_are_joined && self.owner.is_none();
        let joins = watches_joins.then(|| Joins::observe(self.node())).flatten();
        let last_entry = joins
            .as_ref()
            .and_then(|_| self.node().groups().stored_decisions(JOINING_GROUP).next_back());
        BeforeRound {
            pauses,
            targets: ctx.oracle.enabling.targets(self.node()),
            disabled_sharers,
            joins,
            last_entry: last_entry.map(|(stored, _)| stored.number()),
        }
    }

    pub(super) fn after_round(&self, ctx: &mut Ctx<'_>, before: BeforeRound) {
        let (braked, targets): (Targets, Targets) = before
            .targets
            .into_iter()
            .partition(|(key, _)| ctx.oracle.tenants.has_ever_braked(&key.0));
        ctx.oracle
            .judge(ctx.oracle.enabling.check_targets(self.node(), &targets));
        // A round completes the assignment that follows from the suspension of a partition, or from its end.
        if !braked.is_empty() && ctx.oracle.enabling.check_targets(self.node(), &braked).is_err() {
            ctx.oracle.exemptions.note(Exemption::MoveForBrake);
        }
        ctx.oracle
            .judge(enabling::check_no_split(self.node(), &before.disabled_sharers));
        let marked = self.marked_groups();
        for (key, member) in before.pauses {
            ctx.saw(Sight::PauseEvident);
            if !self.is_revoking(&key, &member) {
                continue;
            }
            // A split that has to end is revoked from all members. The mark is checked before a member hears of that.
            if marked.contains(&key.0) {
                ctx.oracle.exemptions.note(Exemption::PauseCancelled);
            } else if self.is_split_switched_off(ctx, &key) {
                ctx.oracle.exemptions.note(Exemption::PauseAfterSwitchOff);
            } else if before.disabled_sharers.contains_key(&key) || self.is_split_beside_compaction(ctx, &key)
            {
                ctx.oracle.exemptions.note(Exemption::PauseInEndingSplit);
            } else if self.node().groups().brakes(&key.0).slices_max.is_some() {
                ctx.oracle.exemptions.note(Exemption::PauseUnderCap);
            } else if self.is_braked(ctx, &key.0) {
                ctx.oracle.exemptions.note(Exemption::PauseUnderBrake);
            } else if self.is_hidden_by_sibling(ctx, &key, &member) {
                ctx.oracle.exemptions.note(Exemption::PauseOfIdleSibling);
            } else {
                let news: Vec<&str> = self.notices.iter().map(|notice| notice.text.as_str()).collect();
                let detail = format!("{key:?} is revoked from {member}: {news:?}");
                ctx.oracle.judge(Err(Violation::new(PAUSE, detail).about(&key)));
            }
        }
        if let Some(joins) = &before.joins {
            self.check_joins(ctx, joins, before.last_entry);
        }
    }

    fn check_joins(&self, ctx: &mut Ctx<'_>, joins: &Joins, last_entry: Option<u64>) {
        let entries = self.node().groups().stored_decisions(JOINING_GROUP).rev();
        for (stored, _) in entries.take_while(|(stored, _)| Some(stored.number()) > last_entry) {
            let Entry::Decided(decision) = &*stored.decode() else {
                continue;
            };
            for moved in &decision.change.moves {
                ctx.oracle.judge(joins.check(self.node(), moved));
            }
        }
    }

    fn marked_groups(&self) -> BTreeSet<String> {
        let groups = self.node().groups().groups().iter();
        let marked = groups.filter(|(_, group)| group.never_split.is_some());
        marked.map(|(id, _)| id.clone()).collect()
    }

    /// Returns whether a partition is still split although the operator has set `elastic.mode=off` for its topic, or
    /// for one that is co-partitioned with it.
    fn is_split_switched_off(&self, ctx: &Ctx<'_>, (group, tp): &Key) -> bool {
        let cursor = self.node().groups().cursor_of(group, *tp);
        let topic = self.node().topic_by_id(tp.0);
        let mode = topic.and_then(|topic| topic.configs.get("elastic.mode"));
        let is_off = mode.is_some_and(|mode| mode == "off")
            || (ctx.oracle.callbacks.topics_are_joined && joins::is_switched_off(self.node()));
        matches!(cursor, Some(Cursor::Divided(_))) && is_off
    }

    /// Returns whether a partition is still split although the operator has made a topic of its group a compacted one.
    fn is_split_beside_compaction(&self, ctx: &Ctx<'_>, (group, tp): &Key) -> bool {
        let cursor = self.node().groups().cursor_of(group, *tp);
        matches!(cursor, Some(Cursor::Divided(_)))
            && ctx.oracle.strangers.has_compacted_topic(self.node(), group)
    }

    /// Returns whether a group has a brake on a part, or has just lost one. The next round completes that command.
    fn is_braked(&self, ctx: &Ctx<'_>, group: &str) -> bool {
        let since_ms = ctx.world.elapsed_ms().saturating_sub(EVIDENT_MS);
        !self.node().groups().brakes(group).parts.is_empty()
            || ctx.oracle.tenants.has_commanded_since(group, since_ms)
    }

    /// Returns whether a paused partition has no records left, while its member fetches nothing at all and commits in a
    /// partition of the same number. A client whose queue is full does just the same.
    fn is_hidden_by_sibling(&self, ctx: &Ctx<'_>, key: &Key, member: &str) -> bool {
        let records = ctx.oracle.replay.truth().of(key.1);
        let mut offsets = records.into_iter().flat_map(|records| records.range(0, i64::MAX));
        ctx.oracle
            .steering
            .only_commits_in_sibling(key, member, ctx.world.elapsed_ms())
            && offsets.all(|(offset, _)| ctx.oracle.delivery.has(key, offset))
    }

    /// Returns whether a member is to revoke a partition: one that it shares or is going to share, or a whole one.
    fn is_revoking(&self, (group, tp): &Key, member: &str) -> bool {
        let group = self.node().groups().groups().get(group);
        let Some(consumer) = group.and_then(|group| group.consumer()) else {
            return false;
        };
        if let Some(sharers) = consumer.shared.get(tp) {
            return sharers.get(member) == Some(&Sharing::Yields);
        }
        consumer.members.get(member).is_some_and(|state| {
            let stays = state.target.get(&tp.0).is_some_and(|all| all.contains(&tp.1));
            let is_held = state
                .current
                .assigned
                .get(&tp.0)
                .is_some_and(|all| all.contains_key(&tp.1));
            is_held && !stays
        })
    }

    /// Returns whether a member is to keep a partition: it is in its target and not shared, or the member is listed as
    /// a holder. One that has been told to revoke it does so even if its target has it again.
    fn keeps(&self, key: &Key, member: &str) -> bool {
        let group = self.node().groups().groups().get(&key.0);
        let state = group.and_then(|group| group.consumer()?.members.get(member));
        let (topic, partition) = key.1;
        let revoking = state.and_then(|state| state.current.revoking.get(&topic));
        if revoking.is_some_and(|partitions| partitions.contains_key(&partition)) {
            return false;
        }
        match group.and_then(|group| group.consumer()?.shared.get(&key.1)) {
            Some(sharers) => sharers.get(member) == Some(&Sharing::Holds),
            None => !self.is_revoking(key, member),
        }
    }
}
