//! A slot's records are begun in the order of the log, without a hole, and never by two members at a time.
//!
//! Only members count, in the durable sense: whoever was expelled may not know it yet, works on for nothing, and is the
//! exception that invariant 3 names. A record that was begun before may be begun again, by anybody.
//!
//! A slot is a [`Strand`] here. In a slice that was granted under a boundary, all this holds for each side by itself.

use std::collections::BTreeMap;

use foldhash::HashMap;

use super::Violation;
use super::boundary::Side;
use super::commits::Key;
use super::placement::Strand;
use super::progress::Facts;

/// The sentence about order.
pub const ORDER: &str = "the records of a slot are first delivered in the order of the log, without a hole";
/// The sentence about slots that have moved: what a member got of them before is done when another one begins.
pub const LEFT: &str = "who has left a slot to another member begins none of its records any more";
/// The sentence about members.
pub const ALONE: &str = "no two members of a group process one slot at the same time";

/// Who works.
#[derive(Clone, Copy, Debug)]
pub struct Worker<'a> {
    /// Its group.
    pub group: &'a str,
    /// The client's number.
    pub client: usize,
    /// Its member id.
    pub member: &'a str,
}

/// A record as a member has got it.
#[derive(Clone, Copy, Debug)]
pub struct Delivered {
    /// Its log offset.
    pub offset: i64,
    /// The records that it keeps its order with.
    pub slot: Strand,
    /// The step from which on the slice was there in which the member got it, if it got it in one.
    pub since: Option<u64>,
    /// Its side of that slice's boundary.
    pub side: Side,
}

#[derive(Clone, Debug)]
struct InHand {
    key: Key,
    slot: Strand,
    side: Side,
    offset: i64,
    member: String,
}

/// A slot's way through a group.
#[derive(Debug, Default)]
struct Way {
    /// So many of its records are known to be delivered or deleted.
    passed: usize,
    /// The step from which on the newest slice was there in which one of its records was begun, and whose slice that was.
    /// There is one for each side.
    newest: [Option<(u64, String)>; 2],
}

/// What everybody has in hand, and how far each slot was delivered.
#[derive(Debug, Default)]
pub struct Works {
    /// By client: one record at a time.
    in_hand: BTreeMap<usize, InHand>,
    ways: HashMap<Key, HashMap<Strand, Way>>,
    /// Whether records without a key keep their order with all others.
    pub(super) orders_missing_keys: bool,
    /// The offsets of barriers that a member has sought past.
    pub(super) sought_past: HashMap<Key, Vec<i64>>,
    /// Those of them that come again because the broker has undone a seek from within a batch that cannot be opened.
    pub(super) taken_back: HashMap<Key, Vec<i64>>,
}

impl Works {
    /// A member takes a record in hand. `is_member` tells who is one at present, durably. Returns whether the record
    /// overtakes one of the backlog.
    pub fn begins(
        &mut self,
        worker: &Worker<'_>,
        key: &Key,
        record: Delivered,
        is_member: impl Fn(&str) -> bool,
        facts: &Facts<'_>,
    ) -> Result<bool, Violation> {
        let Delivered {
            offset,
            slot,
            since,
            side,
        } = record;
        self.dropped(worker.client);
        // What was deleted since it was handed out counts for nobody any more: the others go on without it.
        if !is_member(worker.member) || offset < facts.start {
            return Ok(false);
        }
        let wrong = |sentence, what: &str| {
            let detail = format!(
                "{key:?}: client {} begins the record at {offset}, of {slot:?}, {what}",
                worker.client
            );
            Err(Violation::new(sentence, detail))
        };
        let others = self
            .in_hand
            .iter()
            .filter(|(_, other)| other.slot == slot && other.key == *key)
            .filter(|(_, other)| other.offset >= facts.start && !other.side.is_across(side));
        let other = others.into_iter().find(|(_, other)| is_member(&other.member));
        if let Some((client, other)) = other {
            let what = format!("while client {client} has the one at {} in hand", other.offset);
            return wrong(ALONE, &what);
        }
        self.in_hand.insert(
            worker.client,
            InHand {
                key: key.clone(),
                slot,
                side,
                offset,
                member: worker.member.to_owned(),
            },
        );
        let way = self.ways.entry(key.clone()).or_default().entry(slot).or_default();
        for entry in &mut way.newest[side.entries()] {
            match (&*entry, since) {
                (Some((newest, member)), Some(since)) if *newest > since => {
                    if member != worker.member {
                        return wrong(LEFT, &format!("which {member} has gone on with in a newer slice"));
                    }
                }
                (Some((newest, member)), Some(since)) if *newest == since && member == worker.member => {}
                (_, Some(since)) => *entry = Some((since, worker.member.to_owned())),
                (_, None) => {}
            }
        }
        let mut overtakes = false;
        let unchecked = facts.records.of_slot(slot.slot).iter().skip(way.passed);
        for earlier in unchecked.take_while(|earlier| **earlier < offset) {
            if *earlier < facts.start
                || facts.delivery.has(key, *earlier)
                || facts.records.strand(*earlier) != Some(slot)
            {
                way.passed += usize::from(!overtakes);
            } else if matches!(side, Side::New(boundary) if *earlier < boundary) {
                overtakes = true;
            } else {
                return wrong(ORDER, &format!("and nobody was given the one at {earlier}"));
            }
        }
        Ok(overtakes)
    }

    /// Iterates over the other members that have a record of a partition in hand: the client, the offset and its side.
    pub(super) fn others_in_hand(
        &self,
        key: &Key,
        client: usize,
        is_member: impl Fn(&str) -> bool,
    ) -> impl Iterator<Item = (usize, i64, Side)> {
        let others = self.in_hand.iter();
        others
            .filter(move |(other, record)| {
                **other != client && record.key == *key && is_member(&record.member)
            })
            .map(|(other, record)| (*other, record.offset, record.side))
    }

    /// A client has nothing in hand any more: it is done, or thrown away.
    pub fn dropped(&mut self, client: usize) {
        self.in_hand.remove(&client);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Tp;
    use crate::oracle::delivery::Delivery;
    use crate::oracle::truth::Truth;

    #[test]
    fn two_at_a_time_and_holes_are_noticed_and_those_who_were_expelled_do_not_count() {
        let key = ("g".to_owned(), Tp::default());
        let (mut truth, delivery) = (Truth::default(), Delivery::default());
        truth.add(key.1, 0, &[1, 1]);
        let records = truth.of(key.1).unwrap();
        let facts = Facts {
            records,
            delivery: &delivery,
            start: 0,
        };
        let slot = records.strand(0).unwrap();
        let at = |offset| Delivered {
            offset,
            slot,
            since: None,
            side: Side::Both,
        };
        let who = |client, member| Worker {
            group: "g",
            client,
            member,
        };
        let (all, mut works) = (|_: &str| true, Works::default());
        works.begins(&who(1, "a"), &key, at(0), all, &facts).unwrap();
        assert!(
            works.begins(&who(2, "b"), &key, at(0), all, &facts).is_err(),
            "two"
        );
        let but_a = |member: &str| member != "a";
        works.begins(&who(2, "b"), &key, at(0), but_a, &facts).unwrap();
        works.dropped(1);
        works.dropped(2);
        works.begins(&who(1, "a"), &key, at(1), but_a, &facts).unwrap();
        assert!(
            works.begins(&who(1, "a"), &key, at(1), all, &facts).is_err(),
            "a hole"
        );
    }

    #[test]
    fn a_boundary_excuses_only_what_lies_across_it() {
        let key = ("g".to_owned(), Tp::default());
        let mut truth = Truth::default();
        truth.add(key.1, 0, &[1, 1, 1, 1]);
        let facts = Facts {
            records: truth.of(key.1).unwrap(),
            delivery: &Delivery::default(),
            start: 0,
        };
        let slot = facts.records.strand(0).unwrap();
        let check = |records: &[(i64, Side)]| {
            let mut works = Works::default();
            records
                .iter()
                .enumerate()
                .try_for_each(|(client, &(offset, side))| {
                    let worker = Worker {
                        group: "g",
                        client,
                        member: "m",
                    };
                    let record = Delivered {
                        offset,
                        slot,
                        since: None,
                        side,
                    };
                    let verdict = works.begins(&worker, &key, record, |_| true, &facts);
                    verdict.map(drop).map_err(|violation| violation.invariant)
                })
        };
        assert_eq!(check(&[(2, Side::New(2)), (0, Side::Backlog)]), Ok(()));
        assert_eq!(check(&[(2, Side::Both)]), Err(ORDER));
        assert_eq!(check(&[(3, Side::New(2))]), Err(ORDER));
        assert_eq!(check(&[(1, Side::Backlog)]), Err(ORDER));
        assert_eq!(check(&[(2, Side::New(2)), (2, Side::New(2))]), Err(ALONE));
        assert_eq!(check(&[(2, Side::New(2)), (0, Side::Both)]), Err(ALONE));
    }

    #[test]
    fn whoever_goes_on_in_an_old_slice_of_a_slot_that_has_moved_is_noticed() {
        let key = ("g".to_owned(), Tp::default());
        let (mut truth, mut delivery) = (Truth::default(), Delivery::default());
        truth.add(key.1, 0, &[1, 1]);
        delivery.processed(&key, 0, 2);
        let records = truth.of(key.1).unwrap();
        let slot = records.strand(0).unwrap();
        let facts = Facts {
            records,
            delivery: &delivery,
            start: 0,
        };
        let mut works = Works::default();
        let mut begins = |client, member, offset, since| {
            let worker = Worker {
                group: "g",
                client,
                member,
            };
            let record = Delivered {
                offset,
                slot,
                since: Some(since),
                side: Side::Both,
            };
            let verdict = works.begins(&worker, &key, record, |_| true, &facts);
            works.dropped(client);
            verdict
        };
        begins(1, "a", 0, 10).unwrap();
        begins(1, "a", 1, 20).unwrap();
        begins(1, "a", 0, 10).unwrap();
        begins(2, "b", 1, 30).unwrap();
        assert!(begins(1, "a", 0, 20).is_err());
        begins(1, "a", 1, 40).unwrap();
    }
}
