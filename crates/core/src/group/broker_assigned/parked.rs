//! JoinGroup and SyncGroup requests that wait in a broker-assigned group.
//!
//! - A JoinGroup is *held* while all that its member is to get is still with other members. Its assignment then has
//!   partitions, as after Kafka's barrier, and it need not wait for a heartbeat to learn of them.
//! - Requests that waited at the barrier are *adopted* when the broker takes over. They are served after that
//!   step, which may be in the middle of a planning round, and before any later request of the group.

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;

use crate::group::api::{Caller, JoinGroup, SyncAnswer, SyncGroup, Token};
use crate::group::coordinator::{GroupCoordinator, to_ms};
use crate::group::hooks::Hooks;
use crate::group::join::refused_join;
use crate::group::step::Step;
use crate::group::timers::{TimerKey, TimerKind};

/// How often a held JoinGroup is tried again, in milliseconds.
const RETRY_MS: u64 = 50;

/// The longest hold of a member that is no newcomer, in milliseconds: the others' default heartbeat interval, and a poll.
/// On Kafka it might not have rejoined at all.
const MEMBER_HOLD_MS: u64 = 5_000;

/// The waiting requests by group: at most one for each member.
#[derive(Debug, Default)]
pub(in crate::group) struct Parked {
    held: BTreeMap<String, Vec<Join>>,
    adopted: BTreeMap<String, Vec<Adopted>>,
}

#[derive(Debug)]
struct Join {
    token: Token,
    caller: Caller,
    request: JoinGroup,
    is_newcomer: bool,
    /// Until when it may be held, in monotonic milliseconds.
    until_ms: u64,
}

#[derive(Debug)]
enum Adopted {
    Join(Box<Join>),
    Sync(Token, Box<SyncGroup>),
}

impl Parked {
    pub(in crate::group) fn has_group(&self, group: &str) -> bool {
        self.held.contains_key(group) || self.adopted.contains_key(group)
    }

    pub(in crate::group) fn forget_group(&mut self, group: &str) {
        self.held.remove(group);
        self.adopted.remove(group);
    }

    /// Drops a request whose connection is gone.
    pub(in crate::group) fn forget(&mut self, token: Token) {
        self.held.retain(|_, joins| {
            joins.retain(|join| join.token != token);
            !joins.is_empty()
        });
        self.adopted.retain(|_, requests| {
            requests.retain(|request| !matches!(request, Adopted::Join(join) if join.token == token));
            !requests.is_empty()
        });
    }
}

impl Join {
    fn new(now_ms: u64, token: Token, (caller, request): (Caller, JoinGroup), is_newcomer: bool) -> Self {
        // Clients wait at least that long for a JoinGroup response. Version 0 has no rebalance timeout.
        let patience_ms = match request.rebalance_timeout_ms {
            timeout if timeout > 0 => timeout.min(request.session_timeout_ms),
            _ => request.session_timeout_ms,
        };
        Self {
            token,
            caller,
            request,
            is_newcomer,
            until_ms: now_ms.saturating_add(match is_newcomer {
                true => to_ms(patience_ms),
                false => MEMBER_HOLD_MS.min(to_ms(patience_ms) / 2),
            }),
        }
    }
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Handles JoinGroup in a broker-assigned group.
    pub(in crate::group) fn join_or_hold(
        &mut self,
        step: &mut Step<'_>,
        fresh: [u8; 16],
        token: Token,
        (caller, request): (Caller, &JoinGroup),
    ) {
        let (group, id) = (request.group_id.as_str(), request.member_id.as_str());
        let mut is_newcomer = self.member(group, id).is_none();
        if let Some(joins) = self.parked.held.get_mut(group) {
            for replaced in joins.extract_if(.., |join| join.request.member_id == id) {
                step.reply_join(replaced.token, refused_join(ErrorCode::RebalanceInProgress, id));
                is_newcomer |= replaced.is_newcomer;
            }
        }
        let join = Join::new(step.now.mono_ms, token, (caller, request.clone()), is_newcomer);
        self.serve_join(step, fresh, join);
    }

    /// Adopts a JoinGroup that waited at the barrier.
    pub(in crate::group) fn adopt_join(
        &mut self,
        now_ms: u64,
        token: Token,
        request: (Caller, JoinGroup),
        is_newcomer: bool,
    ) {
        let join = Join::new(now_ms, token, request, is_newcomer);
        self.adopt(
            now_ms,
            join.request.group_id.clone(),
            Adopted::Join(Box::new(join)),
        );
    }

    /// Adopts a SyncGroup that waited at the barrier.
    pub(in crate::group) fn adopt_sync(&mut self, now_ms: u64, token: Token, request: SyncGroup) {
        self.adopt(
            now_ms,
            request.group_id.clone(),
            Adopted::Sync(token, Box::new(request)),
        );
    }

    /// Serves the adopted requests of a group.
    pub(in crate::group) fn answer_adopted(&mut self, step: &mut Step<'_>, group: &str) {
        for adopted in self.parked.adopted.remove(group).unwrap_or_default() {
            match adopted {
                Adopted::Join(join) => self.serve_join(step, [0; 16], *join),
                Adopted::Sync(token, request) => {
                    let refused = |error| SyncAnswer {
                        error,
                        ..SyncAnswer::default()
                    };
                    let answer = self.sync_consumer(step, &request).unwrap_or_else(refused);
                    step.reply_sync(token, answer);
                }
            }
        }
    }

    /// Tries all waiting requests of a group.
    pub(in crate::group) fn retry_parked(&mut self, step: &mut Step<'_>, group: &str) {
        let held = self.parked.held.remove(group).unwrap_or_default();
        self.answer_adopted(step, group);
        for join in held {
            self.serve_join(step, [0; 16], join);
        }
    }

    fn adopt(&mut self, now_ms: u64, group: String, request: Adopted) {
        self.timers
            .set(TimerKey::new(&group, "", TimerKind::Parked), now_ms);
        self.parked.adopted.entry(group).or_default().push(request);
    }

    /// `fresh` is used only if the request has no member id.
    fn serve_join(&mut self, step: &mut Step<'_>, fresh: [u8; 16], mut join: Join) {
        let answer = self
            .join_consumer(step, fresh, &join.caller, &join.request)
            .unwrap_or_else(|error| refused_join(error, &join.request.member_id));
        let group = join.request.group_id.clone();
        // A cooperative member needs the response to revoke.
        let waits = self.member(&group, &answer.member_id).is_some_and(|state| {
            state.current.assigned.is_empty() && state.current.revoking.is_empty() && !state.target.is_empty()
        });
        if answer.error.is_ok() && waits && !self.always_assigns() && step.now.mono_ms < join.until_ms {
            join.request.member_id = answer.member_id;
            let retry_ms = step.now.mono_ms.saturating_add(RETRY_MS);
            self.timers
                .set_if_absent(TimerKey::new(&group, "", TimerKind::Parked), retry_ms);
            self.parked.held.entry(group).or_default().push(join);
        } else {
            step.reply_join(join.token, answer);
        }
    }
}
