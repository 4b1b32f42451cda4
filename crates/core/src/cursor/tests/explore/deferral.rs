//! A deferral: a boundary is set at the end of the log, and goes when the backlog has reached it.
//!
//! The first 256 odd slots are freed. So the records of the ordinary slots 0 and 1 are in slot 0 before the boundary,
//! and in the slots 1 and 3 from it on. The planner may give those to anybody, as after a cancellation.

use super::acts::Act;
use super::client::Role;
use super::model::{NAMES, Scene, Setting, slot};
use super::runs::{found, hold_if_wanted, holds};
use super::settings::{Check, Named};
use crate::cursor::*;
use crate::ordering::FREED_SLOTS;
use crate::slots::SlotSet;

/// The slots that have records beside a boundary, as bits.
pub(super) const DEFERRED_SLOTS: u16 = 0b1011;

/// Adds the two changes of the scheme, and the revocations that the end asks for.
pub(super) fn possible(scene: &Scene, acts: &mut Vec<Act>) {
    let split = scene.divided();
    let has_reached = split.has_reached_boundary(&scene.live, 0);
    if !split.is_held() {
        acts.extend((scene.budget.deferrals > 0).then_some(Act::Defer));
        acts.extend(split.deferral().map(|_| Act::EndDeferral));
    }
    for (at, client) in scene.clients.iter().enumerate() {
        if has_reached && client.role == Role::Member && client.work.is_empty() && scene.held(at).is_some() {
            acts.push(Act::Pause(at));
        }
    }
}

impl Scene {
    /// As [`Self::act`], for the events of a deferral. Neither change may alter which records are undone.
    pub(super) fn act_of_deferral(&mut self, setting: &Setting, act: Act) -> Result<bool, String> {
        if let Act::Pause(at) = act {
            self.clients[at].forget(setting);
            self.step(setting, |step| step.give_up(NAMES[at]));
            return Ok(true);
        }
        let before = self.undone(setting);
        if act == Act::Defer {
            self.budget.deferrals -= 1;
            self.pass_empty_slots(setting);
        }
        let planted = self.live.planted;
        self.live.planted = setting
            .deferral_fault
            .map_or(planted, |fault| Planted::new(Some(fault)));
        let freed: SlotSet = (0..FREED_SLOTS as u16).map(|pair| slot(2 * pair + 1)).collect();
        let end = self.end;
        let result = self.step(setting, |step| match act {
            Act::Defer => step.defer(end, &freed, 1),
            _ => step.end_deferral(0),
        });
        self.live.planted = planted;
        let after = self.undone(setting);
        if after != before {
            return Err(format!(
                "I2: the undone records were {before:b}, and are {after:b} after {act:?}"
            ));
        }
        Ok(result.is_ok())
    }
}

/// Two members, a backlog of one record and a new one, and a revocation that lets the deferral begin.
fn deferring(change: impl FnOnce(&mut Setting)) -> Setting {
    let mut setting = Setting::base().revoking();
    setting.log = &[1, 1];
    setting.later = 1;
    setting.budget.deferrals = 1;
    setting.budget.give_ups = 1;
    change(&mut setting);
    setting
}

fn large() -> Vec<Named> {
    let seamless = |s: &mut Setting| {
        s.releases = true;
        s.jump_grants = true;
        s.needs_callbacks = false;
    };
    vec![
        ("deferral, 1 slot", deferring(|_| {})),
        ("deferral, 2 slots", deferring(|s| s.log = &[0, 1, 0])),
        (
            "deferral, 2 new records",
            deferring(|s| (s.log, s.later) = (&[1, 0, 1], 2)),
        ),
        (
            "deferral, unequal slots",
            deferring(|s| (s.log, s.budget.give_ups) = (&[1, 0, 1], 2)),
        ),
        ("deferral, seamless", deferring(seamless)),
        ("deferral, crash", deferring(|s| s.budget.crashes = 1)),
        ("deferral, silent death", deferring(|s| s.budget.deaths = 1)),
        ("deferral, expulsion", deferring(|s| s.budget.expulsions = 1)),
        ("deferral, commit sent again", deferring(|s| s.budget.resends = 1)),
        ("deferral, takeover", deferring(|s| s.budget.takeovers = 1)),
    ]
}

#[test]
fn the_real_cursor_holds_through_a_deferral() {
    holds("deferral, small", &deferring(|s| s.later = 0));
    hold_if_wanted(large());
}

#[test]
fn planted_faults_of_a_deferral_change_the_undone_records_in_depth() {
    let unequal = deferring(|s| {
        s.log = &[1, 0];
        s.later = 0;
        s.budget.give_ups = 2;
        s.deferral_fault = Some(Fault::UnequalPairsFreed);
    });
    let forgetful = deferring(|s| s.deferral_fault = Some(Fault::DeferralEndsAtBoundary));
    for (setting, act) in [(unequal, "after Defer"), (forgetful, "after EndDeferral")] {
        let (by, text) = found(&setting);
        assert_eq!(by, Some(Check::Named("I2")), "{text}");
        assert!(text.contains(act), "{text}");
    }
}
