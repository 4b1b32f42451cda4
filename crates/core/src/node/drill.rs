//! The lease of a drill, and the settings that its group has meanwhile.
//!
//! Those settings are never stored, so a drill leaves none behind, however its client or the broker ends.

use std::collections::BTreeMap;

use super::Node;
use crate::config::{Scope, Values, find};
use crate::elastic::SignKind;
use crate::group::elastic::{DrillAction, DrillReport};
use crate::group::{Effects, Notice};
use crate::ids::Now;

/// A drill ends when its client has sent nothing for so long.
const DRILL_LEASE_MS: u64 = 15_000;

/// The group then has so long to return to log offsets, before its own settings apply.
const DRILL_RETURN_MS: u64 = 120_000;

/// The leases, by group id.
pub(super) type DrillLeases = BTreeMap<String, DrillLease>;

#[derive(Debug)]
pub(super) struct DrillLease {
    /// The client chooses it.
    id: u64,
    /// Whether the client has ended the drill or is gone, and the group has yet to return to log offsets.
    is_ending: bool,
    /// In monotonic milliseconds.
    expires_ms: u64,
    /// The group's own settings at the start.
    pub(super) stored: Option<Values>,
    /// The settings that replace them.
    pub(super) configs: Values,
}

fn notice(group: &str, text: &str) -> Notice {
    Notice {
        group: group.to_owned(),
        text: text.to_owned(),
        is_warning: false,
    }
}

impl Node {
    /// Carries out an action of the drill `id`, and renews its lease. Call [`Self::review_drill`] from then
    /// on.
    ///
    /// # Errors
    /// Why nothing was done, as a sentence.
    pub fn drill(
        &mut self,
        now: Now,
        group: &str,
        id: u64,
        action: DrillAction<'_>,
    ) -> Result<(DrillReport, Effects), String> {
        if let Some(why) = self.groups.drill_obstacle(group, action) {
            return Err(why);
        }
        let running = self.drills.get(group).filter(|lease| !lease.is_ending);
        let is_new = running.is_none();
        if running.is_some_and(|lease| lease.id != id) {
            return Err(format!(
                "another drill of this group is running; it ends at the latest {} s after its command",
                DRILL_LEASE_MS / 1_000
            ));
        }
        if is_new && let DrillAction::Begin { order, connector } = action {
            self.begin_drill(group, id, order, connector)?;
        }
        let Some(lease) = self.drills.get_mut(group).filter(|lease| !lease.is_ending) else {
            return Err(format!(
                "the broker has ended the drill: the group's settings were changed, the broker restarted, the group \
                 moved to another node, or no request came for {} s; run it again",
                DRILL_LEASE_MS / 1_000
            ));
        };
        lease.is_ending = action == DrillAction::End;
        lease.expires_ms = now.mono_ms
            + if lease.is_ending {
                DRILL_RETURN_MS
            } else {
                DRILL_LEASE_MS
            };
        let mode = match action {
            DrillAction::Begin { .. } => Some("slices"),
            DrillAction::Return | DrillAction::End => Some("off"),
            _ => None,
        };
        lease
            .configs
            .extend(mode.map(|mode| ("elastic.mode".to_owned(), mode.to_owned())));
        let (groups, topics) = self.groups_mut();
        let (report, mut effects) = groups.drill(now, &topics, group, action);
        if is_new {
            let text =
                "a drill begins: the group is split whatever its settings say, and slices are held back";
            effects.notices.push(notice(group, text));
        }
        Ok((report, effects))
    }

    fn begin_drill(
        &mut self,
        group: &str,
        id: u64,
        order: Option<&str>,
        connector: Option<&str>,
    ) -> Result<(), String> {
        let stored = self.state.group_configs(group).cloned();
        let mut configs = stored.clone().unwrap_or_default();
        for (name, value) in [("elastic.order", order), ("elastic.connector", connector)] {
            if let Some(value) = value {
                let checked = find(Scope::Group, name).and_then(|key| key.check(value));
                checked.map_err(|why| why.message().to_owned())?;
                configs.insert(name.to_owned(), value.to_owned());
            }
        }
        self.forget_drill(group);
        if order.is_none() && !self.is_enabled(group) {
            configs.insert("elastic.order".to_owned(), "key".to_owned());
        }
        // A drill is how an operator finds out whether the signs matter.
        configs.insert(SignKind::SETTING.to_owned(), SignKind::NAMES.join(","));
        let lease = DrillLease {
            id,
            is_ending: false,
            expires_ms: 0,
            stored,
            configs,
        };
        self.drills.insert(group.to_owned(), lease);
        Ok(())
    }

    /// Returns whether a group has a drill, which may be ending.
    pub fn has_drill(&self, group: &str) -> bool {
        self.drills.contains_key(group)
    }

    /// Ends a drill whose lease has expired, or whose group has got other settings. Call it several times a
    /// second while [`Self::has_drill`].
    pub fn review_drill(&mut self, now: Now, group: &str) -> Effects {
        let Some(lease) = self.drills.get(group) else {
            return Effects::default();
        };
        let is_expired = now.mono_ms >= lease.expires_ms;
        let is_over = lease.stored.as_ref() != self.state.group_configs(group)
            || (lease.is_ending && (is_expired || !self.groups.has_own_state(group)));
        if !is_expired && !is_over {
            return Effects::default();
        }
        // It fails if the drill is ending already.
        let ended = self.drill(now, group, lease.id, DrillAction::End);
        let mut effects = ended.map(|(_, effects)| effects).unwrap_or_default();
        let text = if is_over {
            self.forget_drill(group);
            "the drill has ended, and the group's own settings apply"
        } else {
            "the command of the drill is gone, so the group returns to log offsets"
        };
        effects.notices.push(notice(group, text));
        effects
    }

    fn forget_drill(&mut self, group: &str) {
        self.drills.remove(group);
        self.groups.forget_drill(group);
    }
}
