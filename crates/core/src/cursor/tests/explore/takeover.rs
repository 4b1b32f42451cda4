//! A takeover in upstream mode: the former owner still answers, from its stale state, while a successor recovers.
//!
//! ```text
//! Claim --> LeaseEnds --> ReadEnd --> Recover
//!   '-- the former owner answers --'
//! ```
//!
//! After the claim nothing that the former owner writes counts, so it sends only answers that leave the cursor as it is:
//! offsets, and records below a slice's ceiling. Its heartbeats let members go on as before. The log may grow at any time.

use super::acts::Act;
use super::model::{NAMES, Scene, Setting};
use crate::ids::Offset;

/// How far the newest node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Successor {
    Serves,
    HasClaimed,
    /// It has read that the log ends here.
    HasRead(Offset),
}

/// Adds the events of a takeover, and removes those that need a node that serves if there is none.
pub(super) fn possible(scene: &Scene, setting: &Setting, acts: &mut Vec<Act>) {
    if scene.successor != Successor::Serves {
        acts.retain(|act| {
            matches!(
                act,
                Act::TakeAnswer(..)
                    | Act::LoseAnswer(..)
                    | Act::TakeUp(..)
                    | Act::Finish(_)
                    | Act::SendCommit(_)
                    | Act::Seek(..)
                    | Act::Restart(_)
                    | Act::Die(_)
                    | Act::Append
            )
        });
    }
    let may_read = scene.former.is_none() || !setting.has_lease;
    acts.extend(match scene.successor {
        Successor::Serves => (scene.budget.takeovers > 0).then_some(Act::Claim),
        Successor::HasClaimed => may_read.then_some(Act::ReadEnd),
        Successor::HasRead(_) => Some(Act::Recover),
    });
    if scene.former.is_none() {
        return;
    }
    acts.push(Act::LeaseEnds);
    for (at, client) in scene
        .clients
        .iter()
        .enumerate()
        .filter(|(_, client)| client.lives())
    {
        if client.position.is_none() {
            acts.push(Act::FormerOffsetFetch(at));
        } else if client.fetches.len() + client.answers.len() < setting.fetches_max {
            acts.push(Act::FormerFetch(at));
        }
    }
}

impl Scene {
    /// As [`Self::act`], for the events of a takeover.
    pub(super) fn act_of_takeover(&mut self, setting: &Setting, act: Act) -> Result<bool, String> {
        match (act, self.successor, &mut self.former) {
            (Act::Claim, ..) => {
                self.budget.takeovers -= 1;
                self.successor = Successor::HasClaimed;
                self.former = Some(Box::new(Self {
                    clients: Vec::new(),
                    former: None,
                    ..self.clone()
                }));
            }
            (Act::LeaseEnds, ..) => self.former = None,
            (Act::ReadEnd, ..) => self.successor = Successor::HasRead(self.end),
            (Act::Recover, Successor::HasRead(end), _) => {
                self.successor = Successor::Serves;
                self.recover(setting, end);
            }
            (Act::FormerOffsetFetch(at), _, Some(former)) if former.held(at).is_some() => {
                self.clients[at].position = former.cursor.offset_fetch(&former.live, NAMES[at]);
            }
            (Act::FormerFetch(at), _, Some(former)) => {
                let is_known = |to: &crate::cursor::Position| former.ids.get(to.slice).is_some();
                let Some(to) = self.clients[at].position.filter(is_known) else {
                    return Ok(false);
                };
                let durable = former.cursor.clone();
                former.end = self.end;
                match former.serve(setting, to)? {
                    Some(answer) if former.cursor == durable => self.clients[at].answers.push(answer),
                    _ => return Ok(false),
                }
                former.search_ahead(setting);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
