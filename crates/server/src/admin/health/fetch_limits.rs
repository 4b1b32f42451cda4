//! Says why the broker delivers no more to some members, and keeps tools from offering to skip records that they never got.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::elastic::{FetchLimit, Limiter};
use anabranch_core::node::Node;

use super::plural;
use crate::admin::model::{Health, Stall};
use crate::admin::outlook::HeldBack;
use crate::admin::visibility::Visibility;

const NOT_THE_RECORD: &str =
    "The broker itself holds the member back, so this record is probably a good one.";

const FAILS_OR_AWAITS_BATCH: &str = "Either the member fails at this record or a later one, or it waits for more records \
    before it commits. Its log shows which. If it waits for a full batch, raise elastic.rate.ahead.ms, and skip nothing.";

/// The reason of a member's latest verdict in a topic that the user may see.
pub(super) struct TopicLimit {
    topic: String,
    limit: FetchLimit,
}

impl TopicLimit {
    /// Returns those of the `limits` that are in visible topics.
    pub(super) fn visible(node: &Node, limits: Vec<FetchLimit>, visible: &Visibility) -> Vec<Self> {
        let named = limits.into_iter().filter_map(|limit| {
            let topic = node.topic_by_id(limit.key.0)?.name.clone();
            visible.topic(&topic).then_some(Self { topic, limit })
        });
        named.collect()
    }

    /// Returns whether the broker delivers nothing more to the member of a stall.
    fn withholds_from(&self, stall: &Stall) -> bool {
        let limit = &self.limit;
        stall.member.as_ref() == Some(&limit.member_id)
            && stall.topic == self.topic
            && stall.partition == limit.key.1
            && limit.is_withheld
    }
}

pub(super) fn describe(health: &mut Health, limits: &[TopicLimit]) {
    let had_stalls = !health.stalls.is_empty();
    // A member that fails at a record runs into its limits too, so they explain a stall only if it lacks the record.
    health.stalls.retain(|stall| {
        !limits
            .iter()
            .any(|held| held.withholds_from(stall) && !held.limit.has_uncommitted)
    });
    let is_at_prefetch_limit = |stall: &Stall| {
        !stall.at_gap
            && limits
                .iter()
                .any(|held| held.withholds_from(stall) && held.limit.limiter == Limiter::Prefetch)
    };
    if had_stalls && health.stalls.is_empty() {
        health.action = Some(NOT_THE_RECORD.to_owned());
    } else if health.stalls.iter().any(is_at_prefetch_limit) {
        // Several stalls may have a common cause, which the action names already.
        let common = health
            .action
            .as_deref()
            .filter(|_| health.stalls.len() > 1)
            .unwrap_or_default();
        health.action = Some(format!("{FAILS_OR_AWAITS_BATCH} {common}").trim_end().to_owned());
    }
    if health.condition == "caught-up" && health.unread == 0 {
        return;
    }
    let mut by_reason = BTreeMap::<_, Vec<&TopicLimit>>::new();
    for one in limits {
        let key = (!one.limit.is_withheld, one.limit.limiter.name());
        by_reason.entry(key).or_default().push(one);
    }
    health.held_back = by_reason
        .values()
        .filter_map(|alike| held_back(alike, had_stalls))
        .collect();
}

/// Sums up limits with one reason.
fn held_back(alike: &[&TopicLimit], has_stalls: bool) -> Option<HeldBack> {
    let first = &alike.first()?.limit;
    let members = BTreeSet::from_iter(alike.iter().map(|one| one.limit.member_id.clone()));
    let partitions = BTreeSet::from_iter(alike.iter().map(|one| (&one.topic, one.limit.key.1)));
    let (topic, partition) = partitions.first()?;
    let others = match partitions.len() as u64 - 1 {
        0 => String::new(),
        count => format!(" and {}", plural(count, "other partition")),
    };
    let amount = if !first.is_withheld {
        "fewer"
    } else if alike.iter().any(|held| held.limit.has_uncommitted) {
        "no further"
    } else {
        "no"
    };
    let is_pacing = matches!(
        first.limiter,
        Limiter::Window
            | Limiter::SlowStart
            | Limiter::Draining
            | Limiter::Position
            | Limiter::Rate
            | Limiter::Replay
    );
    Some(HeldBack {
        text: format!(
            "The broker now gives {} {amount} records of {topic}-{partition}{others}, because {}.",
            plural(members.len() as u64, "member"),
            first.limiter.reason()
        ),
        reason: first.limiter.name().to_owned(),
        routine: is_pacing && !has_stalls,
        withheld: first.is_withheld,
        members: members.into_iter().collect(),
    })
}
