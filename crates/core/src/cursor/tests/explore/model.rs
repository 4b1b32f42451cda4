//! The world of the exploration: a setting, a cursor, a log of a few records, clients.

use std::sync::LazyLock;

use anabranch_wire::slot::Slot;

use super::super::super::live::HandedOut;
use super::client::Client;
use super::deferral::DEFERRED_SLOTS;
use super::frozen::EarlyReturn;
use super::own_slots::KEY_STRAND;
use super::takeover::Successor;
use super::transactions::TxnFault;
use crate::cursor::*;
use crate::ids::{Now, Offset};
use crate::ordering::SlotScheme;
use crate::slots::SlotSet;

/// What is explored.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    /// The slot of each record, from offset 0.
    pub(super) log: &'static [u16],
    /// How many of the records come later.
    pub(super) later: Offset,
    /// How many slots have records; the first ones, at most 3.
    pub(super) slots: u16,
    pub(super) clients: usize,
    /// Most records of one answer.
    pub(super) answer_max: usize,
    /// Most slices of a chain.
    pub(super) slices_max: usize,
    /// Most commits of a client under way.
    pub(super) commits_max: usize,
    /// Most fetches of a client under way.
    pub(super) fetches_max: usize,
    pub(super) evidence: Evidence,
    /// Records that a client takes at once, its commit running ahead of the work; 0: it commits after the work.
    pub(super) ahead: usize,
    /// Whether a client stands behind its last record rather than at the end of the answer.
    pub(super) last_plus_one: bool,
    /// Whether a client takes any answer that begins at or behind its position.
    pub(super) lenient: bool,
    /// Whether a release may take all slots of a tail.
    pub(super) empties: bool,
    /// Whether a transit may be returned.
    pub(super) returns: bool,
    /// Whether slots may leave a member that keeps the partition.
    pub(super) releases: bool,
    /// Whether a member that holds a chain may get more slots without revoking the partition.
    pub(super) jump_grants: bool,
    /// Whether applications keep state by key between their rebalance callbacks, so that I8 must hold.
    pub(super) needs_callbacks: bool,
    /// Whether a commit below the position moves it back, as the broker has it for one below the member's last.
    pub(super) rewinds: bool,
    /// Whether the broker undoes a skip on assignment.
    pub(super) undoes_skips: bool,
    pub(super) budget: Budget,
    /// The rule of the cursor that is broken.
    pub(super) fault: Option<Fault>,
    /// Whether a client that is taken to have given up keeps what it was handed (B7).
    pub(super) false_give_up: bool,
    /// Whether a client takes answers that were on their way when it was assigned anew (B17).
    pub(super) takes_late_answers: bool,
    /// Whether clients commit in transactions.
    pub(super) is_transactional: bool,
    /// Whether they ask for their position after an abort, rather than go back to its first record.
    pub(super) asks_after_abort: bool,
    pub(super) txn_fault: Option<TxnFault>,
    /// Whether a former owner stops answering before its successor reads the end of the log.
    pub(super) has_lease: bool,
    /// Whether a retired id is used again as soon as no client can fetch it.
    pub(super) reuses_ids: bool,
    pub(super) early_return: EarlyReturn,
    /// Whether a commit that arrives after its member has left moves the dead chain.
    pub(super) leavers_commit: bool,
    /// The rule of a deferral that is broken.
    pub(super) deferral_fault: Option<Fault>,
    /// The records of the key that may get an own slot, a bit each. They have one hashed slot.
    pub(super) of_key: u16,
    /// Whether delivered records count only in the slots that they had when they were delivered.
    pub(super) forgets_doubts: bool,
}

/// How often what may go wrong does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    pub(super) give_ups: u8,
    pub(super) leaves: u8,
    /// Without a word; the group notices later.
    pub(super) deaths: u8,
    /// Of clients that are alive and go on.
    pub(super) expulsions: u8,
    /// Of the broker.
    pub(super) crashes: u8,
    /// Back to any offset of a slice of its own.
    pub(super) seeks: u8,
    /// The client begins anew at its committed position, as the same member.
    pub(super) restarts: u8,
    /// To the end of its slice: the application wants nothing of what lies before.
    pub(super) skips: u8,
    /// To the end on assignment. The application still needs every record, and the broker undoes the skip.
    pub(super) end_seeks: u8,
    /// Fetches by somebody who knows the number.
    pub(super) foreign: u8,
    /// Commits that arrive and are sent once more.
    pub(super) resends: u8,
    /// Answers and commits that get lost.
    pub(super) lost: u8,
    /// Transactions that are aborted although they could commit.
    pub(super) aborts: u8,
    /// By another node, while the owner still runs.
    pub(super) takeovers: u8,
    /// Boundaries that an operator sets; at most one, in a setting with two slots.
    pub(super) deferrals: u8,
    /// Changes of the key's own slot. They are no reason to process a record twice.
    pub(super) own_slots: u8,
}

/// Sets of the slots that have records, by their bits.
static SETS: LazyLock<Vec<SlotSet>> = LazyLock::new(|| {
    let set = |bits: u16| (0..16).filter(|slot| bits & (1 << slot) != 0).map(slot).collect();
    (0..1 << SLOTS_MAX).map(set).collect()
});

/// Most slots that have records.
const SLOTS_MAX: u16 = 4;

pub(super) fn slot(number: u16) -> Slot {
    Slot::new(number).unwrap()
}

/// Returns the bits of those slots of a set that can have records.
pub(super) fn bits_of(slots: &SlotSet) -> u16 {
    let numbers = (0..SLOTS_MAX).filter(|number| slots.contains(slot(*number)));
    numbers.map(|number| 1 << number).sum()
}

impl Setting {
    pub(super) fn base() -> Self {
        Self {
            log: &[0, 1, 0],
            later: 0,
            slots: 2,
            clients: 2,
            answer_max: 3,
            slices_max: 3,
            commits_max: 1,
            fetches_max: 1,
            evidence: Evidence::Latest,
            ahead: 0,
            last_plus_one: false,
            lenient: false,
            empties: false,
            returns: true,
            releases: true,
            jump_grants: true,
            needs_callbacks: false,
            rewinds: false,
            undoes_skips: true,
            budget: Budget::default(),
            fault: None,
            false_give_up: false,
            takes_late_answers: false,
            is_transactional: false,
            asks_after_abort: false,
            txn_fault: None,
            has_lease: true,
            reuses_ids: false,
            early_return: EarlyReturn::Never,
            leavers_commit: false,
            deferral_fault: None,
            of_key: 0,
            forgets_doubts: false,
        }
    }

    /// Changes to `elastic.handover=revoke`: slots move only by a revocation and a fresh grant.
    pub(super) fn revoking(self) -> Self {
        Self {
            releases: false,
            jump_grants: false,
            needs_callbacks: true,
            ..self
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.log.len() as Offset
    }

    /// The slots whose bits are set.
    pub(super) fn set(bits: u16) -> &'static SlotSet {
        &SETS[usize::from(bits)]
    }

    /// All slots that have records.
    fn all(&self) -> &'static SlotSet {
        Self::set((1 << self.slots) - 1)
    }

    /// Records in `[from, to)`.
    pub(super) fn records(&self, from: Offset, to: Offset) -> impl Iterator<Item = Record> + '_ {
        let all = (0..).zip(self.log).map(|(offset, of)| Record {
            offset,
            slot: slot(*of),
        });
        all.filter(move |record| (from..to).contains(&record.offset))
    }

    /// Returns [`Self::records`] with the slots that they have in a cursor.
    pub(super) fn records_in(
        &self,
        split: &Divided,
        from: Offset,
        to: Offset,
    ) -> impl Iterator<Item = Record> {
        self.records(from, to).map(|record| Record {
            slot: split.slot_scheme().place_value(record.slot, record.offset, || {
                self.key_at(record.offset).map(Into::into)
            }),
            ..record
        })
    }

    /// Whether nothing goes wrong that would be a reason to process a record twice.
    pub(super) fn is_quiet(&self) -> bool {
        let quiet = Budget {
            own_slots: self.budget.own_slots,
            ..Budget::default()
        };
        self.budget == quiet && self.fetches_max == 1
    }
}

#[derive(Clone, Debug)]
pub(super) struct Scene {
    pub(super) cursor: Cursor,
    pub(super) live: Live,
    pub(super) ids: SliceIds,
    pub(super) early_ids: EarlyIds,
    pub(super) clients: Vec<Client>,
    pub(super) budget: Budget,
    /// End of the log.
    pub(super) end: Offset,
    /// Which records somebody of the group has processed; a bit each.
    pub(super) processed: u16,
    /// Which need not be: lost with a client that had committed ahead of its work, or skipped.
    pub(super) excused: u16,
    pub(super) successor: Successor,
    /// The state of a former owner that still answers. It has no clients of its own.
    pub(super) former: Option<Box<Scene>>,
}

pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];

impl Scene {
    /// Client 0 holds all slots in one slice; nothing was read. Client 1 is a member without any, others are not there.
    pub(super) fn new(setting: &Setting) -> Self {
        let mut scene = Self {
            cursor: Cursor::Plain(Plain::default()),
            live: Live::default(),
            ids: SliceIds::default(),
            early_ids: EarlyIds::default(),
            clients: vec![Client::new(); setting.clients],
            budget: setting.budget,
            end: setting.end() - setting.later,
            processed: 0,
            excused: 0,
            successor: Successor::Serves,
            former: None,
        };
        // Small ids are left free, for the fault that takes one.
        scene.ids.apply(&SliceIdsChange::Taken {
            id: SliceId::new(20).unwrap(),
            group: "other".to_owned(),
        });
        scene.clients[0].be_member(1);
        scene.clients[1].be_member(0);
        scene.divide(setting);
        scene
            .step(setting, |step| step.grant(NAMES[0], 1, setting.all()))
            .unwrap();
        scene.live.planted = Planted::new(setting.fault);
        scene
    }

    /// Divides the plain cursor. The slots without records go to somebody who has read all of them and is gone: so
    /// they are in nobody's way, and hold nobody up.
    pub(super) fn divide(&mut self, setting: &Setting) {
        self.live.planted = Planted::default();
        self.step(setting, |step| step.divide_by(SlotScheme::BY_KEY))
            .unwrap();
        self.pass_empty_slots(setting);
    }

    /// Moves the slots without records to the end of the log.
    pub(super) fn pass_empty_slots(&mut self, setting: &Setting) {
        let others = SlotSet::all().difference(setting.all());
        let end = self.end;
        self.live.planted = Planted::default();
        self.step(setting, |step| {
            let id = step.grant("z", 0, &others).unwrap();
            let Found::Read(plan) = step.cursor.locate(step.live, id, 0) else {
                panic!("z was just granted this")
            };
            step.memo(&plan, end);
            step.dead("z");
        });
        self.live.planted = Planted::new(setting.fault);
    }

    pub(super) fn step<T>(&mut self, setting: &Setting, act: impl FnOnce(&mut Step<'_>) -> T) -> T {
        let world = World {
            group: "g",
            now: Now::default(),
            log_end: self.end,
            evidence: setting.evidence,
            ids_up_to: SliceId::LAST,
        };
        if setting.reuses_ids {
            self.release_ids();
        }
        let returns_early = setting.early_return != EarlyReturn::Never;
        if returns_early {
            self.offer_named_ids(setting);
        }
        let mut step = Step::new(&mut self.cursor, &mut self.live, &mut self.ids, world);
        step.with_lowest_ids(setting.reuses_ids);
        let result = if returns_early {
            step.with_early_ids(&mut self.early_ids, true, act)
        } else {
            act(&mut step)
        };
        let _ = step.finish();
        result
    }

    /// Ends the rest of the ids at which no client stands. Commits with them may still be on their way.
    fn release_ids(&mut self) {
        let is_fetched = |id: SliceId| {
            let places = self.clients.iter().flat_map(|client| {
                let answers = client.answers.iter().map(|answer| &answer.end);
                client.position.iter().chain(&client.fetches).chain(answers)
            });
            places.map(|place| place.slice).any(|slice| slice == id)
        };
        let all = (1..=self.ids.largest_used().map_or(0, SliceId::get)).filter_map(SliceId::new);
        let ids = all
            .filter(|id| matches!(self.ids.get(*id), Some(IdUse::Retired { .. })) && !is_fetched(*id))
            .collect();
        self.ids.apply(&SliceIdsChange::Retired {
            ids,
            at_ms: i64::MIN / 2,
        });
    }

    pub(super) fn divided(&self) -> &Divided {
        match &self.cursor {
            Cursor::Divided(divided) => divided,
            Cursor::Plain(_) => panic!("the cursor is divided in every world"),
        }
    }

    /// Returns the slots that have records under the cursor's present scheme, as bits.
    pub(super) fn slots_with_records(&self, setting: &Setting) -> u16 {
        match self.divided().deferral() {
            Some(_) => DEFERRED_SLOTS,
            None => (1 << setting.slots) - 1,
        }
    }

    /// Returns the slot within which the record at an offset keeps its order now. Own slots do not change that.
    pub(super) fn slot_at(&self, setting: &Setting, offset: Offset) -> Slot {
        let hashed = slot(
            setting
                .key_at(offset)
                .map_or(setting.log[offset as usize], |_| KEY_STRAND),
        );
        let deferral = self.divided().deferral();
        deferral.map_or(hashed, |deferral| deferral.place(hashed, offset))
    }

    /// The chain that the client holds.
    pub(super) fn held(&self, client: usize) -> Option<(SliceId, &Chain)> {
        let found = self.divided().chain_of(NAMES[client])?;
        (found.1.state() == ChainState::Held).then_some(found)
    }

    /// Whoever reads has searched as far as there is nothing: that some have not yet makes no difference. Tables for
    /// readers are made when they are wanted: worlds that wait in a queue should be small.
    pub(super) fn search_ahead(&mut self, setting: &Setting) {
        let Cursor::Divided(divided) = &self.cursor else {
            return;
        };
        for (name, chain) in divided.chains() {
            let Some(live) = self.live.chains.get_mut(&name) else {
                continue;
            };
            live.slices.values_mut().for_each(HandedOut::drop_sieve);
            for slice in chain.slices() {
                let Some(found) = live.slices.get_mut(&slice.id).filter(|found| found.is_known) else {
                    continue;
                };
                let end = slice.to.unwrap_or(self.end).min(self.end);
                let is_mine = |record: &Record| {
                    let from = slice.pieces.from_of(record.slot);
                    from.is_some_and(|from| from <= record.offset)
                };
                let next = setting.records_in(divided, found.known, end).find(is_mine);
                found.known = found.known.max(next.map_or(end, |record| record.offset));
            }
        }
    }
}
