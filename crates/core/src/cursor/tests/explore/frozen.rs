//! A member that was only frozen, beside the early return of its slice id.
//!
//! It is removed from the group and goes on at any later moment: it fetches at its old position, is served as if it held
//! whatever the id names by then, and commits. It may join again, get its old id itself, and then commit its old position
//! as the new member. Every retired id that a client can still name is on offer at once, so nothing here rests on a wait or
//! on a connection.

use super::acts::Act;
use super::client::Role;
use super::model::{NAMES, Scene, Setting};
use super::runs::{hold_if_wanted, say};
use super::search::{Order, Outcome, explore_from};
use super::settings::Named;
use crate::cursor::{EarlyIds, Note};

/// Most worlds after a story.
const BOUND: usize = 50_000;

/// When a retired id that a client can still name is used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EarlyReturn {
    Never,
    /// By the rule that ships.
    OncePassed,
    /// Whatever offsets clients have under it, as after a wait of any length.
    Unchecked,
}

impl Scene {
    /// Offers the ids whose return could do harm.
    pub(super) fn offer_named_ids(&mut self, setting: &Setting) {
        if setting.early_return == EarlyReturn::Unchecked {
            self.early_ids = EarlyIds::unknown(&self.ids, -1, |_| false);
        }
        let named = self.named();
        self.early_ids.withdraw_offers();
        self.early_ids.offer(named);
    }

    /// Commits, as the member that the client is now, what it had done before it joined again.
    pub(super) fn commit_stale(&mut self, setting: &Setting, at: usize) {
        let epoch = self.clients[at].epoch;
        if let Some(to) = self.clients[at].stale.take() {
            self.step(setting, |step| {
                step.commit(NAMES[at], epoch, to.slice, to.offset, Note::default())
            });
        }
    }
}

/// One expulsion under `revoke`, with a record in each of two slots; and a change.
fn frozen(change: impl FnOnce(&mut Setting)) -> Setting {
    let mut setting = Setting::base().revoking();
    setting.log = &[0, 1];
    setting.early_return = EarlyReturn::OncePassed;
    setting.budget.expulsions = 1;
    change(&mut setting);
    setting
}

fn one_slot(change: impl FnOnce(&mut Setting)) -> Setting {
    frozen(|s| {
        s.log = &[0, 0];
        s.slots = 1;
        s.answer_max = 1;
        change(s);
    })
}

fn large() -> Vec<Named> {
    vec![
        ("frozen, give-up", one_slot(|s| s.budget.give_ups = 1)),
        ("frozen, 2 slots", frozen(|_| {})),
        ("frozen, 2 slots, give-up", frozen(|s| s.budget.give_ups = 1)),
        ("frozen twice", one_slot(|s| s.budget.expulsions = 2)),
        (
            "frozen, crash",
            one_slot(|s| {
                s.later = 1;
                s.budget.crashes = 1;
                s.budget.give_ups = 1;
            }),
        ),
        (
            "frozen, takeover",
            one_slot(|s| {
                s.later = 1;
                s.budget.takeovers = 1;
            }),
        ),
        (
            "frozen, seek to the end on assignment",
            one_slot(|s| s.budget.end_seeks = 1),
        ),
    ]
}

/// Lets events happen in turn, with all checks.
fn play(setting: &Setting, acts: &[Act]) -> Result<Scene, String> {
    acts.iter().try_fold(Scene::new(setting), |scene, act| {
        let after = scene.after(setting, &scene.next_records(setting), *act)?;
        Ok(after.unwrap_or_else(|| panic!("{act:?} is refused")).0)
    })
}

/// Returns the events by which a client processes the first record that its slice has.
fn process_one(at: usize) -> [Act; 4] {
    [
        Act::OffsetFetch(at),
        Act::SendFetch(at),
        Act::TakeAnswer(at, 0),
        Act::TakeUp(at, 1),
    ]
}

/// Returns a story in which the member is frozen at the start, and the other one has processed a record since.
fn overtaken() -> (Setting, Vec<Act>) {
    let frozen = [Act::OffsetFetch(0), Act::Expel(0), Act::Grant(1, 1)];
    let acts = [&frozen[..], &process_one(1)].concat();
    (one_slot(|s| s.budget.give_ups = 1), acts)
}

/// Returns a story in which the member is frozen after record 1, of slot 1, and nobody has processed record 0.
fn ahead_of_a_slot(early_return: EarlyReturn) -> (Setting, Vec<Act>) {
    let granted = [Act::GiveUp(0), Act::Grant(0, 0b10)];
    let acts = [&granted[..], &process_one(0), &[Act::Expel(0)]].concat();
    let setting = frozen(|s| {
        s.budget.give_ups = 1;
        s.early_return = early_return;
    });
    (setting, acts)
}

/// Goes through all that can follow a story.
fn explore_after((setting, acts): (Setting, Vec<Act>), order: Order) -> Outcome {
    let outcome = explore_from(play(&setting, &acts).unwrap(), &setting, BOUND, order);
    say(&format!("after {acts:?}: {} states", outcome.states));
    outcome
}

fn assert_holds_after(story: (Setting, Vec<Act>)) {
    let outcome = explore_after(story, Order::Depth);
    assert!(
        outcome.broken.is_none() && outcome.dead.is_none() && !outcome.cut,
        "{outcome:#?}"
    );
}

#[test]
fn an_id_returns_safely_once_the_group_has_overtaken_a_frozen_member() {
    assert_holds_after(overtaken());
}

#[test]
fn nothing_is_lost_beside_a_frozen_member_that_is_ahead_in_depth() {
    assert_holds_after(ahead_of_a_slot(EarlyReturn::OncePassed));
}

#[test]
fn the_search_finds_that_an_id_which_returns_after_a_mere_wait_loses_a_record() {
    let outcome = explore_after(ahead_of_a_slot(EarlyReturn::Unchecked), Order::Breadth);
    let (broken, path) = outcome.broken.unwrap();
    assert_eq!(broken, "I2: 0 counts as done and nobody processed it");
    assert_eq!(path.last(), Some(&Act::CommitStale(0)), "{path:?}");
}

/// Without this, the searches could pass because no id ever returns in them.
#[test]
fn a_frozen_member_comes_to_stand_in_the_slice_of_another_member() {
    let (setting, mut acts) = overtaken();
    acts.extend([
        Act::SendCommit(1),
        Act::Commit(1, 0),
        Act::GiveUp(1),
        Act::Grant(1, 1),
    ]);
    let scene = play(&setting, &acts).unwrap();
    let frozen = &scene.clients[0];
    assert_eq!(frozen.role, Role::Zombie);
    assert_eq!(
        scene.held(1).map(|(name, _)| name),
        frozen.position.map(|at| at.slice)
    );
}

#[test]
fn the_real_cursor_holds_beside_a_frozen_member() {
    hold_if_wanted(large());
}
