//! Decides how one group's own settings change. Pure.

use std::collections::BTreeSet;

use anabranch_core::config::Values;
use anabranch_core::config::group::RELEASED;
use anabranch_core::elastic::SignKind;
use anabranch_core::group::{Brakes, FileLimits};
use anabranch_ordering::{OrderBy, OrderSettings, SETTING as ORDER_BY};
use anabranch_server::discovery::{GroupStatus, LimitOrigins};
use serde::Serialize;

use super::file::typed;

pub(super) const MODE: &str = "elastic.mode";
pub(super) const ORDER: &str = "elastic.order";
pub(super) const CONNECTOR: &str = "elastic.connector";

/// The order of a group that is not enabled.
pub(super) const PARTITION: &str = "partition";
pub(super) const SLICES: &str = "slices";
const OFF: &str = "off";

/// The settings that `group enable` checks. A change of any can end a split, and with it a deferral.
const ENABLING: [&str; 5] = [SignKind::SETTING, CONNECTOR, MODE, ORDER, ORDER_BY];

/// A group as the broker has it.
#[derive(Debug, Default)]
pub(super) struct Present {
    pub(super) own: Values,
    pub(super) status: GroupStatus,
    pub(super) limits: LimitOrigins,
}

/// A setting that changes; `None` stands for no value of the group's own.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Change {
    pub(super) name: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

impl Change {
    /// Returns whether it only shows a part of [`Plan::limits`].
    pub(super) fn is_of_limits(&self) -> bool {
        FileLimits::LISTED.contains(&self.name.as_str())
    }
}

/// What stays although the file says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kept {
    Suspension,
    RateLimit,
    /// An operator's suspension or limit of a key, a topic or a partition.
    PartBrakes,
    Release,
    Deferral,
    /// `elastic.mode=slices`, since the group would inherit `off`, under which the offsets of a split fall.
    Mode,
}

/// What happens to one group.
#[derive(Debug, Default, Serialize)]
pub(super) struct Plan {
    /// The `elastic.order` in force afterwards.
    pub(super) order: String,
    pub(super) changes: Vec<Change>,
    pub(super) kept: Vec<Kept>,
    /// The change by which the broker gets all limits of the file, and combines them with an operator's.
    #[serde(skip)]
    pub(super) limits: Option<Change>,
    /// The group's own settings afterwards, but with its present brakes.
    #[serde(skip)]
    pub(super) after: Values,
}

/// Returns whether a group's own settings enable it.
pub(super) fn enables(settings: &Values) -> bool {
    settings.get(ORDER).is_some_and(|order| order != PARTITION)
}

pub(super) fn has(settings: &Values, name: &str, value: &str) -> bool {
    settings
        .get(name)
        .is_some_and(|set| set.eq_ignore_ascii_case(value))
}

fn is_same(name: &str, a: Option<&String>, b: Option<&String>) -> bool {
    match a.zip(b) {
        None => a == b,
        Some((a, b)) if name == ORDER_BY => a.parse::<OrderBy>().ok() == b.parse::<OrderBy>().ok(),
        Some((a, b)) => typed(name, a) == typed(name, b),
    }
}

impl Present {
    /// Plans for a group that the file lists with these settings.
    pub(super) fn listed(&self, settings: &Values) -> Plan {
        let own = &self.own;
        let mut after = settings.clone();
        let mut kept = Vec::new();
        if !settings.contains_key(MODE) {
            // As `group enable` does, so that a broker with the mode off splits the group too.
            let implies_mode = enables(settings) && (own.contains_key(MODE) || !enables(own));
            if implies_mode {
                after.insert(MODE.to_owned(), SLICES.to_owned());
            } else if has(own, MODE, SLICES) && self.status.needs_own_mode {
                self.keep(&mut after, MODE);
                kept.push(Kept::Mode);
            }
        }
        // A node removes the mark of a release while members still connect to it, and leaves the mode.
        let is_released = has(own, MODE, OFF) && (has(own, RELEASED, "true") || self.status.can_be_released);
        if is_released && self.keep(&mut after, MODE) {
            kept.push(Kept::Release);
        }
        self.keep(&mut after, RELEASED);
        self.keep(&mut after, Brakes::SUSPENDED);
        self.keep(&mut after, Brakes::UNTIL);
        if has(own, Brakes::SUSPENDED, "true") {
            kept.push(Kept::Suspension);
        }
        let listed_rate = settings
            .get(Brakes::RATE)
            .and_then(|rate| rate.parse::<u64>().ok());
        let operators_rate = self.limits.operators_rate;
        let keeps_rate = operators_rate.is_some_and(|rate| listed_rate.is_none_or(|listed| listed >= rate));
        let keeps_parts = self.limits.has_operators_keys || !self.limits.operators_topics.is_empty();
        kept.extend(keeps_rate.then_some(Kept::RateLimit));
        kept.extend(keeps_parts.then_some(Kept::PartBrakes));
        if (keeps_rate || keeps_parts) && !settings.contains_key(Brakes::AHEAD) {
            self.keep(&mut after, Brakes::AHEAD);
        }
        for name in FileLimits::LISTED.into_iter().chain(OrderSettings::RECORDED) {
            self.keep(&mut after, name);
        }
        // Kafka stores these, and others may have set them.
        let is_of_kafka = |name: &&String| {
            self.status.can_be_released
                && !name.starts_with("elastic.")
                && !self.status.stored_settings.contains(name)
        };
        for name in own
            .keys()
            .filter(is_of_kafka)
            .filter(|name| !settings.contains_key(*name))
        {
            self.keep(&mut after, name);
        }
        let mut plan = self.plan(after, kept);
        self.plan_limits(settings, &mut plan);
        plan
    }

    /// Plans to disable a group that the file lacks. The value is stored, so that it holds against any that is inherited.
    pub(super) fn pruned(&self) -> Plan {
        let mut after = self.own.clone();
        after.insert(ORDER.to_owned(), PARTITION.to_owned());
        let mut plan = self.plan(after, Vec::new());
        // A limit on a key needs the split.
        let mut limits = self.limits.listed.clone();
        if limits.remove(Brakes::KEYS).is_some() {
            self.plan_limits(&limits, &mut plan);
        }
        plan
    }

    /// Returns whether the group is enabled by its own settings, or exists and inherits an order.
    pub(super) fn is_enabled(&self) -> bool {
        let inherits = !self.own.contains_key(ORDER) && self.status.exists;
        enables(&self.own) || (inherits && self.status.inherited_order != PARTITION)
    }

    /// Gives a setting its present value again. Returns whether it had another.
    fn keep(&self, after: &mut Values, name: &str) -> bool {
        let differs = !is_same(name, after.get(name), self.own.get(name));
        after.remove(name);
        after.extend(self.own.get(name).map(|value| (name.to_owned(), value.clone())));
        differs
    }

    fn plan(&self, mut after: Values, mut kept: Vec<Kept>) -> Plan {
        if self.status.is_deferring {
            for name in ENABLING {
                self.keep(&mut after, name);
            }
            // With one member for a partition, no keeper is left.
            if has(&after, Brakes::SLICES_MAX, "1") {
                self.keep(&mut after, Brakes::SLICES_MAX);
            }
            kept.push(Kept::Deferral);
        }
        let names = BTreeSet::from_iter(self.own.keys().chain(after.keys()));
        let changed = names
            .into_iter()
            .filter(|name| !is_same(name, self.own.get(*name), after.get(*name)));
        let changes = changed.map(|name| Change {
            name: name.clone(),
            from: self.own.get(name).cloned(),
            to: after.get(name).cloned(),
        });
        Plan {
            order: after.get(ORDER).unwrap_or(&self.status.inherited_order).clone(),
            changes: changes.collect(),
            kept,
            limits: None,
            after,
        }
    }
}

impl Plan {
    pub(super) fn change_of(&self, name: &str) -> Option<&Change> {
        self.changes.iter().find(|change| change.name == name)
    }

    /// Returns whether the plan enables the group, or changes how it is enabled.
    pub(super) fn needs_check(&self) -> bool {
        self.order != PARTITION && ENABLING.iter().any(|name| self.change_of(name).is_some())
    }

    /// Returns whether the plan sets `elastic.mode=off`.
    pub(super) fn turns_mode_off(&self) -> bool {
        self.change_of(MODE).is_some() && !has(&self.after, MODE, SLICES) && self.after.contains_key(MODE)
    }
}
