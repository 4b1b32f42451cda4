//! With `elastic.handover=revoke`, no slot changes owner without the rebalance callbacks.
//!
//! Judged only by what members experience: their callbacks, and the records that they begin. An application that keeps
//! state by key loads it when a partition is assigned, and writes it out when the partition is revoked. So when a member
//! begins a record of a slot that another member processed last, the other one must have finished its revocation
//! callback, and this one must have had its assignment callback after that. A member that died or was removed from the
//! group is not waited for.
//!
//! Where topics are co-partitioned, a slot also has one owner across all of them, with either handover.
//!
//! Under a boundary a slot has one owner on each side.

use std::collections::BTreeMap;

use anabranch_core::ids::TopicId;
use foldhash::HashMap;

use super::boundary::Side;
use super::commits::Key;
use super::placement::Strand;
use super::{Verdict, Violation};
use crate::sights::Sight;

/// The name of the setting.
pub const HANDOVER: &str = "elastic.handover";

/// The sentence about the old owner.
pub const REVOKED: &str = "no slot leaves a member before its revocation callback has finished";
/// The sentence about the new owner.
pub const ASSIGNED: &str = "no slot comes to a member without an assignment callback";

/// The sentence about co-partitioned topics.
pub const JOINED: &str = "a key of co-partitioned topics is with one member in all of them";

/// The time between a member's two callbacks for one partition, in steps.
#[derive(Debug)]
struct Tenure {
    client: usize,
    member: String,
    assigned: u64,
    end: End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Open,
    Revoked(u64),
    /// The client died, or had been removed from the group.
    Lost,
}

/// A record's tenure, as an index, and the step at which it was begun.
type Begun = (usize, u64);

/// The callbacks of all members, and who processed each slot last.
#[derive(Debug, Default)]
pub struct Callbacks {
    /// The broker's value of the setting is `seamless`.
    pub is_seamless_by_default: bool,
    /// The topics of the run's group are co-partitioned, and its members use the range assignor.
    pub topics_are_joined: bool,
    /// The step since which a topic has had `revoke`. A topic with `seamless` is not listed.
    revoke_since: BTreeMap<TopicId, u64>,
    tenures: Vec<Tenure>,
    /// The open tenure of each client, as an index.
    open: HashMap<Key, BTreeMap<usize, usize>>,
    /// In which tenure, and at which step, a record of each slot was last begun on each side.
    last: HashMap<Key, HashMap<Strand, [Option<Begun>; 2]>>,
}

impl Callbacks {
    /// Notes a topic's own durable value of the setting.
    pub fn configured(&mut self, topic: TopicId, value: Option<&str>, step: u64) {
        if value.map_or(self.is_seamless_by_default, |value| value == "seamless") {
            self.revoke_since.remove(&topic);
        } else {
            self.revoke_since.entry(topic).or_insert(step);
        }
    }

    /// Notes an assignment callback.
    pub fn assigned(&mut self, key: &Key, client: usize, member: &str, step: u64) {
        let open = self.open.entry(key.clone()).or_default();
        open.insert(client, self.tenures.len());
        self.tenures.push(Tenure {
            client,
            member: member.to_owned(),
            assigned: step,
            end: End::Open,
        });
    }

    /// Notes the end of a revocation callback. `step` is `None` if the client is no longer a member.
    pub fn revoked(&mut self, key: &Key, client: usize, step: Option<u64>) {
        if let Some(tenure) = self.open.get_mut(key).and_then(|open| open.remove(&client)) {
            self.tenures[tenure].end = step.map_or(End::Lost, End::Revoked);
        }
    }

    /// Ends all tenures of a client that has died.
    pub fn died(&mut self, client: usize) {
        for tenure in self.open.values_mut().filter_map(|open| open.remove(&client)) {
            self.tenures[tenure].end = End::Lost;
        }
    }

    /// Checks that no other member has processed a slot of a co-partitioned topic and still owns that partition.
    ///
    /// # Errors
    /// One has.
    pub fn check_join(
        &self,
        key: &Key,
        client: usize,
        (slot, side): (Strand, Side),
        is_member: impl Fn(&str) -> bool,
    ) -> Verdict {
        let is_sibling = |(group, tp): &Key| *group == key.0 && tp.1 == key.1.1 && tp.0 != key.1.0;
        let siblings = self.last.iter().filter(|(other, _)| is_sibling(other));
        let others = siblings
            .filter_map(|(_, slots)| slots.get(&slot))
            .flat_map(|sides| sides[side.entries()].iter().flatten())
            .map(|(tenure, _)| &self.tenures[*tenure]);
        let owners = others
            .filter(|other| other.client != client && other.end == End::Open && is_member(&other.member));
        let Some(other) = owners.min_by_key(|other| other.client) else {
            return Ok(());
        };
        let detail =
            format!("{key:?}: client {client} begins {slot:?}, which {other:?} has in another topic");
        Err(Violation::new(JOINED, detail))
    }

    /// Checks a record that a member begins. Returns how its slot has moved, if it has.
    ///
    /// # Errors
    /// A callback is missing.
    pub fn begins(
        &mut self,
        key: &Key,
        client: usize,
        (slot, side): (Strand, Side),
        step: u64,
        is_member: impl Fn(&str) -> bool,
    ) -> Result<Option<Sight>, Violation> {
        let Some(own) = self.open.get(key).and_then(|open| open.get(&client)).copied() else {
            let detail =
                format!("{key:?}: client {client} begins a record of a partition that it does not own");
            return Err(Violation::new(ASSIGNED, detail));
        };
        let sides = self.last.entry(key.clone()).or_default().entry(slot).or_default();
        let last = *sides;
        sides[side.entries()].fill(Some((own, step)));
        let mut seen = None;
        for before in last[side.entries()].iter().flatten() {
            if self.tenures[before.0].client != client {
                seen = seen.max(self.check_move(key, slot, *before, own, &is_member)?);
            }
        }
        Ok(seen)
    }

    /// Checks the callbacks between a slot's last record and one in the tenure `own` of another client.
    fn check_move(
        &self,
        key: &Key,
        slot: Strand,
        (before, begun): Begun,
        own: usize,
        is_member: impl Fn(&str) -> bool,
    ) -> Result<Option<Sight>, Violation> {
        let (old, new) = (&self.tenures[before], &self.tenures[own]);
        let broken = match old.end {
            End::Open if is_member(&old.member) => Some(REVOKED),
            End::Revoked(revoked) => (new.assigned < revoked).then_some(ASSIGNED),
            End::Open | End::Lost => (new.assigned < begun).then_some(ASSIGNED),
        };
        // After a switch, the guarantee holds for members that were assigned the partition since.
        let since = self.revoke_since.get(&key.1.0);
        let is_guaranteed = since.is_some_and(|since| *since < old.assigned.min(new.assigned));
        match broken {
            None => Ok(is_guaranteed.then_some(Sight::MovedWithCallbacks)),
            Some(_) if !is_guaranteed => Ok(Some(Sight::MovedSeamlessly)),
            Some(sentence) => {
                let detail = format!("{key:?}: {slot:?} goes from {old:?}, at step {begun}, to {new:?}");
                Err(Violation::new(sentence, detail))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::slot::Slot;

    use super::*;
    use crate::message::Tp;

    /// Client 1 has processed a record at step 3; client 2 was assigned the partition at step 2.
    fn shared(handover: &str) -> (Key, Callbacks) {
        let (key, mut oracle) = (("g".to_owned(), Tp::default()), Callbacks::default());
        oracle.configured(key.1.0, Some(handover), 0);
        oracle.assigned(&key, 1, "a", 1);
        oracle.assigned(&key, 2, "b", 2);
        assert_eq!(begins(&mut oracle, &key, 1, 3), Ok(None));
        (key, oracle)
    }

    fn begins(
        oracle: &mut Callbacks,
        key: &Key,
        client: usize,
        step: u64,
    ) -> Result<Option<Sight>, &'static str> {
        let verdict = oracle.begins(
            key,
            client,
            (Strand::of(1, Slot::new(7).unwrap()), Side::Both),
            step,
            |_| true,
        );
        verdict.map_err(|violation| violation.invariant)
    }

    #[test]
    fn a_slot_needs_a_revocation_and_then_an_assignment() {
        let (key, mut oracle) = shared("revoke");
        assert_eq!(begins(&mut oracle, &key, 2, 9), Err(REVOKED));

        let (key, mut oracle) = shared("revoke");
        oracle.revoked(&key, 1, Some(4));
        assert_eq!(begins(&mut oracle, &key, 2, 9), Err(ASSIGNED));

        let (key, mut oracle) = shared("revoke");
        oracle.died(1);
        assert_eq!(begins(&mut oracle, &key, 2, 9), Err(ASSIGNED));

        let (key, mut oracle) = shared("revoke");
        oracle.revoked(&key, 1, Some(4));
        oracle.revoked(&key, 2, Some(5));
        oracle.assigned(&key, 2, "b", 6);
        assert_eq!(
            begins(&mut oracle, &key, 2, 9),
            Ok(Some(Sight::MovedWithCallbacks))
        );
    }

    #[test]
    fn a_slot_has_one_owner_in_all_joined_topics() {
        let (key, mut oracle) = shared("seamless");
        let sibling = (key.0.clone(), (TopicId([1; 16]), key.1.1));
        let check = |oracle: &Callbacks, client| {
            oracle.check_join(
                &sibling,
                client,
                (Strand::of(1, Slot::new(7).unwrap()), Side::Both),
                |_| true,
            )
        };
        check(&oracle, 1).unwrap();
        assert!(check(&oracle, 2).is_err());
        oracle.revoked(&key, 1, Some(4));
        check(&oracle, 2).unwrap();
    }

    #[test]
    fn a_move_that_began_before_a_switch_needs_no_callback() {
        let (key, mut oracle) = shared("seamless");
        oracle.configured(key.1.0, None, 4);
        assert_eq!(begins(&mut oracle, &key, 2, 9), Ok(Some(Sight::MovedSeamlessly)));
    }
}
