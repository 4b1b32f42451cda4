//! The time after the faults in a run with tenants: first with the suspensions, then without.

use anabranch_core::node::Node;

use super::Run;
use crate::calm::Patience;
use crate::oracle::commits::Key;
use crate::oracle::exemptions::Exemption;
use crate::oracle::tenants::{OTHERS_FLOW, Phase};
use crate::oracle::{Verdict, Violation, enabling, joins};
use crate::sights::Sight;

impl Run {
    /// Looks whether the suspensions have taken effect, and all other records are processed. If so, the operator continues
    /// the parts, and the run's time begins again.
    pub(super) fn await_other_tenants(&mut self, mut patience: Patience, now_ms: u64) -> Patience {
        let waiting = self.broker.with_node(&self.oracle, |node| self.unsuspended(node));
        let left = waiting.as_ref().map(|waiting| waiting.len() as u64);
        let verdict = self
            .oracle
            .tenants
            .check_stopped()
            .and(check_flow(waiting.as_deref()));
        match verdict {
            Ok(()) => {
                self.world
                    .trace(format_args!("== only suspended records are left"));
                for group in &self.groups {
                    match (
                        self.oracle.tenants.has_stopped_key(&group.name),
                        self.is_splittable(&group.name),
                    ) {
                        (true, true) => self.sights.note(Sight::OthersFlowed),
                        (true, false) => self.oracle.exemptions.note(Exemption::WaitBesideSuspendedKey),
                        (false, _) => {}
                    }
                }
                self.oracle.tenants.phase = Phase::Lifting;
                return self.patience(now_ms);
            }
            Err(violation) if patience.is_over(now_ms, left) => self.oracle.judge(Err(violation)),
            Err(_) => {}
        }
        patience
    }

    /// Returns the unprocessed records that no suspension may hold up.
    fn unsuspended(&self, node: &Node) -> Vec<(Key, i64)> {
        let nears_retention = self.tenancy.is_some_and(|tenancy| tenancy.resets_keys);
        let mut waiting = Vec::new();
        for (key, log) in self.read_logs(node) {
            let has_commit = node.groups().cursor_of(&key.0, key.1).is_some();
            let may_split = has_commit && !self.oracle.queues.was_queued(key.1.0);
            if !self.oracle.tenants.has_stopped_key(&key.0) || (may_split && self.is_splittable(&key.0)) {
                let offsets = log.start()..log.high_watermark();
                let offsets = self.oracle.unsuspended(&key, offsets, nears_retention);
                waiting.extend(offsets.into_iter().map(|offset| (key.clone(), offset)));
            }
        }
        waiting
    }

    /// Returns whether no client and no operator has done anything that keeps a group from being split.
    fn is_splittable(&self, id: &str) -> bool {
        let node = self.oracle.replay.node();
        let consumer = node.groups().groups().get(id).and_then(|group| group.consumer());
        let is_switched_off = self.oracle.callbacks.topics_are_joined && joins::is_switched_off(node);
        consumer.is_some_and(|consumer| self.oracle.strangers.unfit(consumer).is_none())
            && !self.oracle.marks.is_marked(id)
            && !self.oracle.marks.has_own_position(id)
            && !self.oracle.strangers.has_compacted_topic(node, id)
            && !enabling::is_disabled(node, id)
            && !is_switched_off
    }
}

/// Checks the records that wait; `None` stands for a broker that is down.
fn check_flow(waiting: Option<&[(Key, i64)]>) -> Verdict {
    match waiting {
        None => Err(Violation::new(OTHERS_FLOW, "the broker is down".to_owned())),
        Some([]) => Ok(()),
        Some([(key, offset), ..]) => {
            let detail = format!("group {key:?} has not processed offset {offset}");
            Err(Violation::new(OTHERS_FLOW, detail).about(key))
        }
    }
}
