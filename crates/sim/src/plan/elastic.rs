//! Draws the settings of elastic groups.

use super::{HANDOVER, Plan, draw_numbers};
use crate::broker::Settings;
use crate::declaration::{Declaration, ORDER};
use crate::focus::Focus;
use crate::rng::Rng;

/// In so many of a hundred runs, groups never mix a backlog with quiet partitions. In as many they soon stop.
const KEEPERS_PERCENT: u64 = 15;

const MERGE_DELAY: &str = "elastic.merge.delay.ms";

/// Any of these, once set, turns a rule of the planner off. With the last, `node_options` lifts the budgets.
const THRESHOLDS: [&str; 4] = [
    "elastic.split.min.remaining",
    "elastic.steal.min.remaining",
    "elastic.steal.min.ms",
    "elastic.split.cooldown.ms",
];

/// How many of a hundred runs without a narrow focus leave them unset. That is a third of all runs.
const UNSET_PERCENT: u64 = 38;

/// The faults last so much longer then, since the planner waits for a backlog that is worth a move. In milliseconds.
const UNSET_LONGER_MS: u64 = 15_000;

/// Keeps these draws apart from others that start at the same state.
const SALT: u64 = 0x6f72_6465;

/// Draws whether the groups are enabled.
pub(super) fn draw_declaration(rng: &mut Rng, must_split: bool) -> Declaration {
    match rng.below(100) {
        _ if must_split => Declaration::Constant,
        0..30 => Declaration::Absent,
        30..48 => Declaration::Switched,
        _ => Declaration::Constant,
    }
}

/// Draws the settings of groups. Most groups that are not enabled get them too. All times are short, so that much happens.
pub(super) fn draw_elastic(
    rng: &mut Rng,
    declaration: Declaration,
    must_split: bool,
) -> Vec<(&'static str, String)> {
    if declaration == Declaration::Absent && rng.percent(40) {
        return vec![("elastic.mode", "off".to_owned())];
    }
    let mut drawn = vec![("elastic.mode", "slices".to_owned())];
    drawn.extend(draw_numbers(
        rng,
        &[
            ("elastic.interval.ms", 50, 800),
            ("elastic.split.min.remaining", 1, 12),
            ("elastic.steal.min.remaining", 1, 12),
            ("elastic.steal.min.ms", 0, 100),
            ("elastic.split.cooldown.ms", 0, 500),
            ("elastic.fence.timeout.ms", 200, 4_000),
            (MERGE_DELAY, 100, 4_000),
            ("elastic.balance.cooldown.ms", 0, 1_000),
        ],
    ));
    if rng.percent(40) {
        drawn.push(("elastic.commit.evidence", "latest".to_owned()));
    }
    // The others have the default, `revoke`.
    if rng.percent(15) {
        drawn.push((HANDOVER, "seamless".to_owned()));
    }
    // Most runs have the defaults of these, which are as good as none for groups so small and short.
    let rare = [
        ("elastic.slices.max", 1, 3),
        ("elastic.watchdog.commit.ms", 1_000, 4_000),
        ("elastic.watchdog.fetch.ms", 300, 4_000),
    ];
    for setting in rare {
        if !must_split && rng.percent(15) {
            drawn.extend(draw_numbers(rng, &[setting]));
        }
    }
    drawn
}

/// Sets the broker's `elastic.order` as its declaration says, and leaves some settings at their defaults.
pub(super) fn declare(rng: &Rng, broker: &mut Settings, focus: Option<Focus>) {
    let mut rng = Rng::new(rng.clone().bits() ^ SALT);
    let order = match broker.declaration {
        Declaration::Absent => None,
        // The oracles give a record one slot for the whole run, so `none` is never switched.
        Declaration::Constant if focus.is_none() && rng.percent(18) => Some("none"),
        Declaration::Constant | Declaration::Switched => Some("key"),
    };
    broker
        .elastic
        .extend(order.map(|order| (ORDER, order.to_owned())));
    if !focus.is_some_and(Focus::is_narrow) && rng.percent(UNSET_PERCENT) {
        broker.elastic.retain(|(key, _)| !THRESHOLDS.contains(key));
    }
    // The default outlasts the run, so only disabling merges the slices.
    if broker.declaration == Declaration::Switched && rng.percent(50) {
        broker.elastic.retain(|(key, _)| *key != MERGE_DELAY);
    }
}

/// Returns whether the groups are enabled, and no threshold is set.
pub(crate) fn splits_by_defaults(broker: &Settings) -> bool {
    broker.is_declared() && !broker.elastic.iter().any(|(key, _)| THRESHOLDS.contains(key))
}

/// Gives a run with queues a short merge delay if it has none: it waits until each member has one whole queue.
pub(super) fn let_queues_merge(broker: &mut Settings) {
    if broker.is_declared() && broker.elastic.iter().all(|(key, _)| *key != MERGE_DELAY) {
        broker.elastic.push((MERGE_DELAY, "4000".to_owned()));
    }
}

impl Plan {
    /// Gives a run with the default thresholds a backlog that they split, and the time for that.
    pub(super) fn outgrow_default_thresholds(&mut self, rng: &Rng) {
        let has_backlog = self.groups.iter().any(|group| group.backlog_until_ms.is_some());
        if has_backlog || !splits_by_defaults(&self.broker) {
            return;
        }
        let mut rng = Rng::new(rng.clone().bits() ^ !SALT);
        self.chaos_ms += UNSET_LONGER_MS;
        for client in &mut self.clients {
            client.slow_down(rng.between(60_000, 200_000));
        }
    }
}

/// Draws `elastic.quiet.wait.ms`. With `must_split` no member may be idle beside a backlog, so none may be a keeper.
pub(super) fn draw_quiet_wait(rng: &mut Rng, must_split: bool) -> Option<(&'static str, String)> {
    let wait_ms = match rng.below(100) / KEEPERS_PERCENT {
        _ if must_split => 3_600_000,
        0 => 0,
        1 => rng.between(50, 1_000),
        _ => return None,
    };
    Some(("elastic.quiet.wait.ms", wait_ms.to_string()))
}
