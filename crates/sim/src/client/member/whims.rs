//! What members do now and then: seeks, rests, silence, requests sent twice. None of it once faults have healed.

use std::collections::BTreeMap;

use super::{Call, JOIN, Member, POLL, Phase, Then, Whim, Why};
use crate::message::{Request, Tp};
use crate::oracle::exemptions::Exemption;
use crate::oracle::slice_of;
use crate::run::Ctx;
use crate::sights::Sight;

/// How many requests of a hundred are sent twice by those who do so.
const DOUBLE_PERCENT: u64 = 4;
/// How long silence lasts, at least and at most: longer than a session, milliseconds.
const DEAF_MS: (u64, u64) = (5_500, 12_000);
/// A member whose network is back fetches for so many milliseconds before it reaches its coordinator.
const FETCHES_FIRST_MS: u64 = 1_000;
/// How long a rest lasts, milliseconds.
const REST_MS: (u64, u64) = (1_000, 9_000);
/// How long a pause lasts, in milliseconds.
const PAUSE_MS: (u64, u64) = (3_000, 15_000);
/// How many of a hundred steps back go as far as possible.
const FAR_PERCENT: u64 = 50;
/// So far ahead members seek, at most.
const AHEAD_MAX: u64 = 6;

/// How long it has no subscription, at least and at most, milliseconds.
const AWAY_MS: (u64, u64) = (1, 60);

impl Member {
    /// Whether its heartbeats have stopped.
    pub(super) fn is_deaf(&self, ctx: &Ctx<'_>) -> bool {
        ctx.world.elapsed_ms() < self.deaf_until_ms && !self.settled
    }

    /// Whether it reads nothing at present.
    pub(super) fn rests(&self, ctx: &Ctx<'_>) -> bool {
        ctx.world.elapsed_ms() < self.rests_until_ms && !self.settled
    }

    /// It acts on what it had as a member, and has been expelled meanwhile.
    pub(super) fn see_zombie(&self, ctx: &mut Ctx<'_>, sight: Sight) {
        let is_member = ctx.oracle.replay.is_member(&self.habits.group, &self.member_id);
        if self.phase == Phase::In && self.epoch > 0 && !is_member {
            ctx.saw(sight);
        }
    }

    /// The moment for a whim.
    pub(super) fn indulge(&mut self, ctx: &mut Ctx<'_>) {
        // After a rest or a pause it reads on.
        self.resume_due(ctx);
        self.poll(ctx);
        if self.settled
            || self.phase != Phase::In
            || self.giving_up
            || !ctx.world.rng.percent(self.habits.whim_percent)
        {
            return;
        }
        let Some(whim) = ctx.world.rng.pick(&self.habits.whims).copied() else {
            return;
        };
        let now_ms = ctx.world.elapsed_ms();
        match whim {
            Whim::Resend => self.resend(ctx),
            Whim::Pause => {
                if let Some(tp) = self.some_partition(ctx) {
                    self.pause(ctx, tp);
                }
            }
            Whim::Outage => self.begin_outage(ctx),
            Whim::RewindByCommit => self.rewind_by_commit(ctx),
            Whim::Double | Whim::Insist => {}
            Whim::HandBack if self.owned.is_empty() => {}
            Whim::Resubscribe | Whim::HandBack => self.resubscribe(ctx),
            Whim::SeekBack | Whim::SeekToBeginning | Whim::SeekAhead => self.seek(ctx, whim),
            Whim::SeekToTime => {
                if let Some(tp) = self.some_partition(ctx) {
                    self.look_time_up(ctx, tp);
                }
            }
            Whim::SkipBacklog => self.skip_backlog(ctx),
            Whim::Deaf => {
                self.deaf_until_ms = now_ms + ctx.world.rng.between(DEAF_MS.0, DEAF_MS.1);
                self.is_cut_off = false;
            }
            Whim::CutOff if self.is_deaf(ctx) => {}
            Whim::CutOff => self.lose_network(ctx),
            Whim::Rest => {
                ctx.saw(Sight::MemberRested);
                self.rests_until_ms = now_ms + ctx.world.rng.between(REST_MS.0, REST_MS.1);
            }
        }
    }

    fn lose_network(&mut self, ctx: &mut Ctx<'_>) {
        let away_ms = ctx.world.rng.between(DEAF_MS.0, DEAF_MS.1);
        self.rests_until_ms = ctx.world.elapsed_ms() + away_ms;
        self.deaf_until_ms = self.rests_until_ms + FETCHES_FIRST_MS;
        self.is_cut_off = true;
        self.seat.disconnect(ctx);
        self.seat.wake_in_us(ctx, away_ms * 1_000, POLL);
    }

    fn some_partition(&self, ctx: &mut Ctx<'_>) -> Option<Tp> {
        let owned: Vec<Tp> = self.owned.keys().copied().collect();
        ctx.world.rng.pick(&owned).copied()
    }

    /// Returns whether its store is down, so that each retry of its batch fails.
    pub(super) fn has_outage(&self, ctx: &Ctx<'_>) -> bool {
        ctx.world.elapsed_ms() < self.outage_until_ms && !self.settled
    }

    /// Pauses all partitions. The store is back when the first pause ends.
    fn begin_outage(&mut self, ctx: &mut Ctx<'_>) {
        for tp in Vec::from_iter(self.owned.keys().copied()) {
            self.pause(ctx, tp);
        }
        let ends_ms = self.owned.values().filter_map(|part| part.paused_until_ms);
        self.outage_until_ms = ends_ms.min().unwrap_or(0);
    }

    fn pause(&mut self, ctx: &mut Ctx<'_>, tp: Tp) {
        let now_ms = ctx.world.elapsed_ms();
        if let Some(part) = self
            .owned
            .get_mut(&tp)
            .filter(|part| part.paused_until_ms.is_none())
        {
            part.paused_until_ms = Some(now_ms + ctx.world.rng.between(PAUSE_MS.0, PAUSE_MS.1));
            let key = (self.habits.group.clone(), tp);
            ctx.oracle
                .steering
                .paused(self.seat.index, key, &self.member_id, now_ms);
        }
    }

    /// Resumes the partitions whose pause is over.
    fn resume_due(&mut self, ctx: &mut Ctx<'_>) {
        let now_ms = ctx.world.elapsed_ms();
        for (tp, part) in &mut self.owned {
            if part
                .paused_until_ms
                .take_if(|until_ms| self.settled || *until_ms <= now_ms)
                .is_some()
            {
                ctx.oracle.steering.resumed(self.seat.index, Some(*tp));
            }
        }
    }

    /// Commits a lower offset and reads on where it is. Whoever gets the partition next begins there, unless a later commit
    /// has replaced it.
    fn rewind_by_commit(&mut self, ctx: &mut Ctx<'_>) {
        let Some(tp) = self.some_partition(ctx) else {
            return;
        };
        let part = &self.owned[&tp];
        let lower = part
            .past
            .iter()
            .copied()
            .filter(|offset| *offset < part.committed);
        let Some(offset) = ctx.world.rng.pick(&lower.collect::<Vec<_>>()).copied() else {
            return;
        };
        let key = (self.habits.group.clone(), tp);
        ctx.oracle.commits.may_return(key, offset, part.done);
        self.note_position(ctx, tp, offset);
        self.forget_commit(tp);
        self.send_commit(ctx, self.epoch, vec![(tp, offset)], Then::Nothing);
    }

    /// An old commit, once more: its answer was lost, and the client does not look whether it has sent a newer one.
    fn resend(&mut self, ctx: &mut Ctx<'_>) {
        let which = ctx.world.rng.index(self.sent.len());
        let Some((epoch, offsets)) = self.sent.remove(which) else {
            return;
        };
        for (tp, offset) in &offsets {
            let key = (self.habits.group.clone(), *tp);
            // It may lie before what was committed since, or behind: its first answer was lost, and the client has begun again
            // before it. Then its next commit is a step back.
            let stands = self.owned.get(tp).map_or(*offset, |part| part.done.max(0));
            let (low, high) = (stands.min(*offset), stands.max(*offset));
            ctx.oracle.commits.may_return(key, low, high);
            self.note_position(ctx, *tp, *offset);
            self.forget_commit(*tp);
        }
        ctx.saw(Sight::CommitResent);
        self.send_commit(ctx, epoch, offsets, Then::Nothing);
    }

    /// It is expelled: what it has done in slices is remembered by a program that insists on it.
    pub(super) fn remember(&mut self) {
        if self.habits.has(Whim::Insist) && self.is_modern() && !self.owned.is_empty() {
            let done = self.owned.iter().map(|(tp, part)| (*tp, part.done));
            self.remembered = done.filter(|(_, done)| slice_of(*done).is_some()).collect();
        }
    }

    /// Its program has threads of its own: what they have in work they finish meanwhile, and that is committed when it is a
    /// member again.
    fn resubscribe(&mut self, ctx: &mut Ctx<'_>) {
        if !self.is_modern() || self.habits.instance.is_some() {
            return;
        }
        ctx.saw(Sight::Resubscribed);
        let mut done: BTreeMap<Tp, i64> = self.owned.iter().map(|(tp, part)| (*tp, part.done)).collect();
        for work in self.work.iter().take(self.taken) {
            let done = done.entry(work.tp).or_default();
            *done = (*done).max(work.next);
        }
        self.leave_modern(ctx);
        self.expelled(ctx);
        // Whoever waits for an answer to an older heartbeat does not wait any more.
        self.calls.retain(|_, call| !matches!(call, Call::Beat { .. }));
        self.remembered = done
            .into_iter()
            .filter(|(_, done)| slice_of(*done).is_some())
            .collect();
        let pause_ms = ctx.world.rng.between(AWAY_MS.0, AWAY_MS.1);
        self.seat.wake_in(ctx, pause_ms, JOIN);
    }

    /// It is a member again.
    pub(super) fn insist(&mut self, ctx: &mut Ctx<'_>) {
        let offsets = std::mem::take(&mut self.remembered);
        if !offsets.is_empty() && !self.settled {
            ctx.saw(Sight::CommitInsisted);
            self.send_commit(ctx, self.epoch, offsets, Then::Nothing);
        }
    }

    /// Where to; nothing for the beginning, which the client has to ask for.
    fn target(&self, ctx: &mut Ctx<'_>, tp: Tp, whim: Whim) -> Option<Option<i64>> {
        let part = self.owned.get(&tp)?;
        let position = part.position?;
        let ahead = 1 + ctx.world.rng.below(AHEAD_MAX) as i64;
        let candidates: Vec<i64> = match whim {
            // As far as it remembers, or anywhere.
            Whim::SeekBack if ctx.world.rng.percent(FAR_PERCENT) => {
                part.past.iter().take(1).copied().collect()
            }
            Whim::SeekBack => part.past.iter().copied().collect(),
            Whim::SeekAhead => {
                // Within what it holds, or behind it.
                let held = self.work.iter().filter(|work| work.tp == tp);
                let ends = held.map(|work| work.next).chain([part.end.min(position + ahead)]);
                ends.filter(|to| *to > part.done).collect()
            }
            _ => return Some(None),
        };
        ctx.world.rng.pick(&candidates).copied().map(Some)
    }

    fn seek(&mut self, ctx: &mut Ctx<'_>, whim: Whim) {
        let Some(tp) = self.some_partition(ctx) else {
            return;
        };
        let Some(to) = self.target(ctx, tp, whim) else {
            return;
        };
        self.note_seek(ctx, tp, whim, to);
        self.go_to(ctx, tp, to);
    }

    /// Seeks to the end that it knows of, and rests: its next commit is beyond all that it has fetched.
    fn skip_backlog(&mut self, ctx: &mut Ctx<'_>) {
        let Some(tp) = self.some_partition(ctx) else {
            return;
        };
        let (position, end) = (self.owned[&tp].position, self.owned[&tp].end);
        if position.is_some_and(|at| at < end && slice_of(at) == slice_of(end)) {
            self.rests_until_ms = ctx.world.elapsed_ms() + REST_MS.0;
            self.note_seek(ctx, tp, Whim::SeekAhead, Some(end));
            self.go_to(ctx, tp, Some(end));
        }
    }

    /// Tells the oracle of marks of a position that the application sets. One within a slice is no cause for a mark.
    pub(super) fn note_position(&self, ctx: &mut Ctx<'_>, tp: Tp, offset: i64) {
        if slice_of(offset).is_none() {
            ctx.oracle
                .marks
                .sets_position(self.seat.index, (self.habits.group.clone(), tp));
        }
    }

    /// Drops what it holds of a partition, and reads on at an offset; `None` is the beginning.
    pub(super) fn go_to(&mut self, ctx: &mut Ctx<'_>, tp: Tp, to: Option<i64>) {
        ctx.oracle.rising.forget(self.seat.index);
        self.note_position(ctx, tp, to.unwrap_or(0));
        self.drop_work(ctx, |work| work.tp == tp, |_| false);
        self.serials += 1;
        let serial = self.serials;
        if let Some(part) = self.owned.get_mut(&tp) {
            if to.is_none() {
                ctx.oracle.unproven.sought(
                    self.seat.index,
                    tp,
                    part.done,
                    Exemption::BeginningOnNewConnection,
                );
            }
            self.retries_below = self.retries_below.max(part.done);
            part.serial = serial;
            part.before = None;
            part.committed = to.filter(|_| !self.habits.commits_seeks).unwrap_or(-1);
            part.position = to;
            part.done = to.unwrap_or(part.done);
        }
        match to {
            Some(_) => self.poll(ctx),
            None => self.find_edge(ctx, (tp, serial), Why::Reset),
        }
    }

    /// The oracles hear what the program wants: to have records again, or not to have some.
    fn note_seek(&self, ctx: &mut Ctx<'_>, tp: Tp, whim: Whim, to: Option<i64>) {
        ctx.saw(match whim {
            Whim::SeekAhead => Sight::SoughtAhead,
            Whim::SeekBack => Sight::SoughtBack,
            _ => Sight::SoughtBeginning,
        });
        let Some(part) = self.owned.get(&tp) else { return };
        let position = part.position.unwrap_or(part.done);
        let Some(to) = to.filter(|_| whim == Whim::SeekAhead) else {
            let key = (self.habits.group.clone(), tp);
            // From an older slice it reads all later ones from their starts, which may be lower offsets.
            let from = to.filter(|to| slice_of(*to) == slice_of(position)).unwrap_or(0);
            return ctx.oracle.commits.may_return(key, from, part.done.max(position));
        };
        let held = self.work.iter();
        for work in held.filter(|work| work.tp == tp && work.offset < to) {
            ctx.oracle.handed(&self.worker(), tp, work.offset);
        }
        ctx.oracle.passed_over(&self.worker(), tp, position, to);
    }

    /// A request that is sent a second time at once, and what its answer is good for.
    pub(super) fn again(&self, ctx: &mut Ctx<'_>, request: &Request, call: &Call) -> Option<(Request, Call)> {
        let is_due = self.habits.has(Whim::Double) && !self.settled && ctx.world.rng.percent(DOUBLE_PERCENT);
        if !is_due {
            return None;
        }
        let call = match call {
            Call::Fetch { .. }
            | Call::Offsets { .. }
            | Call::Edge { .. }
            | Call::Time { .. }
            | Call::End { .. } => Call::Again,
            // What it brings is not said twice. Who joins says that it has nothing: no library does so again and then takes
            // what the first answer brings.
            Call::Beat { .. } if self.epoch > 0 => call.clone(),
            Call::Commit { offsets, step, .. } => {
                self.began_commit(ctx, offsets, *step);
                Call::Commit {
                    offsets: offsets.clone(),
                    step: *step,
                    then: Then::Nothing,
                }
            }
            Call::Beat { .. } | Call::Join { .. } | Call::Sync | Call::Leave | Call::Txn | Call::Again => {
                return None;
            }
        };
        ctx.saw(Sight::RequestDoubled);
        Some((request.clone(), call))
    }
}
