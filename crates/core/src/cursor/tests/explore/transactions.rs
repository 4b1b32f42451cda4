//! Clients that commit their output and their position in one transaction.
//!
//! A record counts as processed when its transaction commits. I9: that happens once. I3 then says that the outputs of a slot are
//! in the order of the log, and I2 that no position passes a record without output.

use super::acts::Act;
use super::client::{Client, Role};
use super::model::{NAMES, Scene, Setting};
use super::runs::{found, holds, wanted};
use super::settings::Check;
use crate::cursor::{Evidence, Note, Position, Rewound};

/// A transaction that has all its output, and whose position is on its way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ending {
    pub(super) epoch: i32,
    pub(super) to: Position,
    pub(super) is_staged: bool,
    /// Whether the client has lost the partition since, so that it does not go back after an abort.
    pub(super) is_revoked: bool,
}

/// A rule of transactions that is broken on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TxnFault {
    /// Staging and commit succeed like an ordinary commit, also without effect.
    NothingChecked,
    /// What was staged is committed without a second check.
    CommitUnchecked,
    /// A chain that is no longer held will do, as long as it exists.
    AnyChainWillDo,
    /// Staging moves the position.
    StagingMoves,
    /// The client does not go back after an abort.
    NoRewind,
}

/// Adds what can happen to the transaction of a client.
pub(super) fn possible(scene: &Scene, at: usize, client: &Client, acts: &mut Vec<Act>) {
    match client.ending {
        None if client.output.is_empty() => return,
        None => acts.push(Act::SendOffsets(at)),
        Some(ending) if ending.is_staged => acts.push(Act::EndTxn(at)),
        Some(_) => acts.push(Act::Stage(at)),
    }
    if scene.budget.aborts > 0 {
        acts.push(Act::Abort(at));
    }
}

impl Scene {
    pub(super) fn send_offsets(&mut self, at: usize) {
        let client = &mut self.clients[at];
        client.ending = client.done.map(|to| Ending {
            epoch: client.epoch,
            to,
            is_staged: false,
            is_revoked: false,
        });
    }

    pub(super) fn stage(&mut self, setting: &Setting, at: usize) {
        let ending = self.clients[at].ending.unwrap();
        let is_unchecked = setting.txn_fault == Some(TxnFault::NothingChecked);
        if !is_unchecked && !self.divided().may_stage(NAMES[at], ending.epoch, ending.to.slice) {
            return self.abort(setting, at);
        }
        self.clients[at].ending = Some(Ending {
            is_staged: true,
            ..ending
        });
        if setting.txn_fault == Some(TxnFault::StagingMoves) {
            self.move_position(setting, at, ending);
        }
    }

    pub(super) fn end_transaction(&mut self, setting: &Setting, at: usize) -> Result<(), String> {
        let ending = self.clients[at].ending.unwrap();
        let may_commit = match setting.txn_fault {
            Some(TxnFault::NothingChecked | TxnFault::CommitUnchecked) => true,
            Some(TxnFault::AnyChainWillDo) => self.divided().chain_with(ending.to.slice).is_some(),
            _ => self.divided().held_chain_with(ending.to.slice).is_some(),
        };
        if !may_commit {
            self.abort(setting, at);
            return Ok(());
        }
        self.clients[at].ending = None;
        for place in std::mem::take(&mut self.clients[at].output) {
            if self.processed & (1 << place.offset) != 0 {
                return Err(format!(
                    "I9: {} commits the output of {} once more",
                    NAMES[at], place.offset
                ));
            }
            self.process(setting, at, place.offset)?;
        }
        self.move_position(setting, at, ending);
        Ok(())
    }

    pub(super) fn abort(&mut self, setting: &Setting, at: usize) {
        let committed = self.cursor.offset_fetch(&self.live, NAMES[at]);
        let client = &mut self.clients[at];
        let (output, ending) = (std::mem::take(&mut client.output), client.ending.take());
        if ending.is_some_and(|ending| ending.is_revoked) || setting.txn_fault == Some(TxnFault::NoRewind) {
            return;
        }
        let asks = setting.asks_after_abort && client.role == Role::Member;
        client.jump(if asks { committed } else { output.first().copied() });
    }

    fn move_position(&mut self, setting: &Setting, at: usize, Ending { epoch, to, .. }: Ending) {
        self.step(setting, |step| {
            step.commit_transaction(NAMES[at], epoch, to.slice, to.offset, Note::default())
        });
    }
}

/// Two records of two slots, one abort, and a change.
fn with(change: impl FnOnce(&mut Setting)) -> Setting {
    let mut setting = Setting::base();
    (setting.log, setting.is_transactional, setting.budget.aborts) = (&[0, 1], true, 1);
    setting.evidence = Evidence::Previous;
    change(&mut setting);
    setting
}

fn revoking(change: impl FnOnce(&mut Setting)) -> Setting {
    let mut setting = with(|s| s.budget.give_ups = 1).revoking();
    // That is checked where work and commit are two events.
    setting.needs_callbacks = false;
    change(&mut setting);
    setting
}

#[test]
fn each_output_is_committed_once_in_depth() {
    // The long runs have to be asked for: all by `--only transactions`, one by its name.
    let holds = |name: &str, setting: &Setting| {
        if wanted().is_none_or(|wanted| wanted == "transactions" || wanted == name) {
            holds(name, setting);
        }
    };
    let one = |s: &mut Setting| (s.log, s.slots) = (&[0], 1);
    holds("transactions, seamless", &with(|_| {}));
    holds("transactions, revoke", &revoking(|_| {}));
    holds(
        "transactions, revoke, expulsion, 1 record",
        &revoking(|s| {
            one(s);
            s.budget.expulsions = 1;
        }),
    );
    if wanted().is_none() {
        return;
    }
    type Change = fn(&mut Setting);
    let changes: [(&str, Change); 7] = [
        ("3 records, 2 aborts", |s| {
            (s.log, s.budget.aborts) = (&[0, 1, 0], 2);
        }),
        ("asks after an abort", |s| {
            (s.log, s.asks_after_abort) = (&[0, 1, 0], true);
        }),
        ("last + 1, lenient", |s| {
            (s.log, s.last_plus_one, s.lenient) = (&[0, 1, 0], true, true);
        }),
        ("expulsion", |s| s.budget.expulsions = 1),
        ("death", |s| s.budget.deaths = 1),
        ("crash", |s| s.budget.crashes = 1),
        ("lost response", |s| s.budget.lost = 1),
    ];
    for (name, change) in changes {
        holds(&format!("transactions, {name}"), &with(change));
        holds(&format!("transactions, revoke, {name}"), &revoking(change));
    }
}

#[test]
fn each_broken_rule_of_transactions_is_found() {
    for (fault, check) in [
        (TxnFault::NothingChecked, "I9"),
        (TxnFault::CommitUnchecked, "I9"),
        (TxnFault::AnyChainWillDo, "I9"),
        (TxnFault::StagingMoves, "I2"),
        (TxnFault::NoRewind, "I3"),
    ] {
        let log: &[u16] = if fault == TxnFault::NoRewind {
            &[0, 0]
        } else {
            &[0]
        };
        let (by, text) = found(&revoking(|s| (s.log, s.txn_fault) = (log, Some(fault))));
        assert_eq!(by, Some(Check::Named(check)), "{fault:?}: {text}");
    }
}

#[test]
fn aborts_after_a_committed_transaction_cost_no_slice_id() {
    let setting = with(|s| (s.answer_max, s.budget.aborts) = (1, 200));
    let mut scene = Scene::new(&setting);
    let read = [Act::SendFetch(0), Act::TakeAnswer(0, 0), Act::TakeUp(0, 1)];
    let commit = [Act::SendOffsets(0), Act::Stage(0), Act::EndTxn(0)];
    let aborts = (0..200).flat_map(|_| read.into_iter().chain([Act::Abort(0)]));
    for act in [Act::OffsetFetch(0)]
        .into_iter()
        .chain(read)
        .chain(commit)
        .chain(aborts)
    {
        assert_eq!(scene.act(&setting, act), Ok(true), "{act:?}");
    }
    let views = scene.divided().view(&scene.live);
    assert!(views.iter().all(|view| view.rewound == Rewound::No));
}
