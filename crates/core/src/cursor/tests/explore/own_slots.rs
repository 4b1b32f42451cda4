//! One key gets an own slot, another one, or gives it back, at any moment.
//!
//! The key shares its hashed slot with other records, which keep no order with it. Its own slot is one of the odd ones that
//! are explored, so the planner may give that to anybody.

use std::sync::LazyLock;

use anabranch_wire::slot::slot_of_key;

use super::acts::Act;
use super::model::{Scene, Setting, slot};
use super::runs::{found, hold_if_wanted, holds};
use super::settings::{Check, Named};
use crate::cursor::*;
use crate::ids::Offset;

/// Stands for the key in the checks of order. No record has this hashed slot.
pub(super) const KEY_STRAND: u16 = 3;

/// A key for each hashed slot below that.
static KEYS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let all = (0..1_000_000).map(|number: u32| number.to_string().into_bytes());
    let of_slot = |number| all.clone().find(|key| slot_of_key(key) == slot(number)).unwrap();
    (0..KEY_STRAND).map(of_slot).collect()
});

impl Setting {
    /// Returns the key if the record at an offset has it.
    pub(super) fn key_at(&self, offset: Offset) -> Option<&'static [u8]> {
        let has_key = self.of_key & (1 << offset) != 0;
        has_key.then(|| KEYS[usize::from(self.log[offset as usize])].as_slice())
    }
}

pub(super) fn possible(scene: &Scene, setting: &Setting, acts: &mut Vec<Act>) {
    if scene.budget.own_slots > 0 {
        let odd = (1..setting.slots).step_by(2).map(Some);
        acts.extend(odd.chain([None]).map(Act::OwnSlot));
    }
}

impl Scene {
    /// As [`Self::act`], for a change of the key's own slot. It may not alter which records are undone.
    pub(super) fn set_own_slot(&mut self, setting: &Setting, number: Option<u16>) -> Result<bool, String> {
        let key = setting.key_at(setting.of_key.trailing_zeros().into()).unwrap();
        self.budget.own_slots -= 1;
        let before = self.undone(setting);
        let result = self.step(setting, |step| step.set_own_slot(key, number.map(slot)));
        if setting.forgets_doubts {
            let slices = self
                .live
                .chains
                .values_mut()
                .flat_map(|chain| chain.slices.values_mut());
            slices.for_each(|found| found.doubts.0.clear());
        }
        let after = self.undone(setting);
        if after != before {
            return Err(format!(
                "I2: the undone records were {before:b}, and are {after:b} with the own slot {number:?}"
            ));
        }
        Ok(result.is_ok())
    }
}

/// A record of the key and one of its neighbour in slot 0, so the key's own slot is that of the same pair.
fn beside_neighbour(change: impl FnOnce(&mut Setting)) -> Setting {
    let mut setting = Setting::base();
    setting.log = &[0, 0];
    setting.of_key = 0b01;
    setting.returns = false;
    setting.budget.own_slots = 1;
    change(&mut setting);
    setting
}

/// The key and its neighbour are in slot 2, and a record of slot 1 has to make room for it.
fn with_other_pair(change: impl FnOnce(&mut Setting)) -> Setting {
    beside_neighbour(|s| {
        s.log = &[2, 1, 2];
        s.slots = 3;
        change(s);
    })
}

/// The key gets its slot and gives it back, beside one revocation.
fn there_and_back(change: impl FnOnce(&mut Setting)) -> Setting {
    let setting = beside_neighbour(|s| {
        s.budget.own_slots = 2;
        s.budget.give_ups = 1;
        change(s);
    });
    setting.revoking()
}

fn large() -> Vec<Named> {
    let ahead = |s: &mut Setting| {
        s.ahead = 1;
        s.evidence = Evidence::Previous;
    };
    let moving = |s: &mut Setting| {
        s.log = &[2, 1];
        s.slots = 4;
        s.budget.own_slots = 2;
    };
    vec![
        ("own slot, there and back", there_and_back(|_| {})),
        (
            "own slot, its pair has a record",
            there_and_back(|s| s.log = &[0, 1, 0]),
        ),
        (
            "own slot, the key's hash is odd",
            there_and_back(|s| s.log = &[1, 1, 0]),
        ),
        (
            "own slot, seamless and back",
            beside_neighbour(|s| s.budget.own_slots = 2),
        ),
        ("own slot, ahead by a record", beside_neighbour(ahead)),
        ("own slot, crash", beside_neighbour(|s| s.budget.crashes = 1)),
        (
            "own slot, silent death",
            beside_neighbour(|s| s.budget.deaths = 1),
        ),
        (
            "own slot, expulsion",
            beside_neighbour(|s| s.budget.expulsions = 1),
        ),
        ("own slot, seek", beside_neighbour(|s| s.budget.seeks = 1)),
        ("own slot, of another pair", with_other_pair(|_| {})),
        (
            "own slot, of another pair, revoke",
            with_other_pair(|s| s.budget.give_ups = 1).revoking(),
        ),
        ("own slot, from one to another", with_other_pair(moving)),
    ]
}

#[test]
fn the_real_cursor_holds_while_a_key_gets_an_own_slot() {
    holds("own slot, small", &beside_neighbour(|_| {}));
    hold_if_wanted(large());
}

#[test]
fn joining_slots_that_are_no_twins_changes_the_undone_records_in_depth() {
    let (by, text) = found(&there_and_back(|s| s.fault = Some(Fault::UnequalSlotsJoined)));
    assert_eq!(by, Some(Check::Named("I2")), "{text}");
    assert!(text.contains("with the own slot None"), "{text}");
}

#[test]
fn a_delivered_record_that_counts_only_in_its_former_slot_is_lost_in_depth() {
    let (by, text) = found(&beside_neighbour(|s| s.forgets_doubts = true));
    assert_eq!(by, Some(Check::Named("I2")), "{text}");
}
