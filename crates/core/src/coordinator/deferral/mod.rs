//! The requests of `group defer`. `round` has its planning rounds, `switchover` the changes of its slots, and
//! [`crate::elastic::deferral`] the rules.

mod round;
mod switchover;

use std::collections::BTreeSet;

use super::Coordinator;
use super::brakes::NAMED_MAX;
use super::pauses::Initiator;
use crate::elastic::Snapshot;
use crate::elastic::control::AdminRequest;
use crate::elastic::deferral::{self, Awaited, Occasion, Start};
use crate::elastic::gate::{Authority, Revocation};
use crate::elastic::layout::{Sources, boundaries, stored_keepers};
use crate::group::Uncounted;
use crate::group::deferral::{DeferralPhase, DeferralReport, DeferralRequest, NotDeferred};
use crate::group::history::{Event, EventKind};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::group::step::Step;
use crate::group::{Effects, Topics};
use crate::ids::Now;

/// What a request would do.
enum Planned {
    Start(Start),
    /// The group defers already, and is to have so many keepers.
    Keepers(u16),
}

/// Adds a sentence to the group's history and to the broker's log.
fn note(group: &mut GroupEdit<'_, '_>, text: String) {
    group.note(Event::new(EventKind::Deferral, &text));
    group.notice(text);
}

fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns the clause for something that a deferral waits for; `None` if its member has left.
fn clause(group: GroupView<'_>, awaited: &Awaited) -> Option<String> {
    let (id, what) = match awaited {
        Awaited::Commit(id) => (
            id,
            "has received the rest of its backlog, and has not committed it",
        ),
        Awaited::Sign(id) => (
            id,
            "neither fetches nor commits, and a revocation would cancel its pause if it has paused",
        ),
        Awaited::Budget(id) => (id, "has revoked too often in the last minutes"),
        Awaited::Retry(ms) => {
            let seconds = ms.div_ceil(1_000);
            return Some(format!(
                "members were slow to revoke, and the next attempt is in {seconds} s"
            ));
        }
    };
    let client_id = &group.member(id)?.member.client_id;
    Some(format!("member {id} (client id {client_id:?}) {what}"))
}

impl Coordinator {
    /// Returns what [`Self::defer`] would do, and changes nothing.
    pub fn plan_deferral(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        request: DeferralRequest,
    ) -> Result<DeferralReport, NotDeferred> {
        let snapshot = self.operators_snapshot(&mut Step::new(now, topics), group);
        let sources = self.sources(topics, group, &snapshot);
        match self.plan_request(&sources, request)? {
            Planned::Start(start) => Ok(start.report(sources.all_lags())),
            Planned::Keepers(keepers) => {
                let mut report = self.deferral(now, topics, group).ok_or(NotDeferred::NoGroup)?;
                let roles = sources.planned_roles(&boundaries(sources.group), keepers);
                report.keepers = keepers;
                report.plan_roles(sources.group, topics, &roles);
                Ok(report)
            }
        }
    }

    /// Starts a deferral, or adds its missing boundaries and changes the number of its keepers. Waits for no member.
    pub fn defer(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        request: DeferralRequest,
    ) -> (Result<(), NotDeferred>, Effects) {
        let mut step = Step::new(now, topics);
        let result = self.defer_in(&mut step, group, request);
        (result, step.effects)
    }

    /// Gives up the keepers of a deferral, or a start that is under way. Each key is then with one member again.
    pub fn cancel_deferral(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
    ) -> (Result<(), NotDeferred>, Effects) {
        let mut step = Step::new(now, topics);
        let view = self.model().view(group);
        let result = if view.state.is_none() {
            Err(NotDeferred::NoGroup)
        } else if !self.is_deferring(group) {
            Err(NotDeferred::NotDeferring)
        } else {
            self.check_here(group)
        };
        if result.is_ok() && self.elastic().deferrals.is_starting(group) {
            let why = NotDeferred::Unfit("an operator has cancelled the start".to_owned());
            self.give_up_start(&mut step, group, why);
        }
        if result.is_ok() && self.is_deferring(group) {
            self.change_keepers(&mut step, group, 0);
        }
        (result, step.effects)
    }

    /// Returns the report of a group that [is deferring](Self::is_deferring).
    pub fn deferral(&self, now: Now, topics: &dyn Topics, group: &str) -> Option<DeferralReport> {
        let view = self.model().view(group);
        let needs_keepers = self.elastic().trends.needs_keepers(group);
        let mut report =
            deferral::report(self.lags(topics, group), &self.elastic().deferrals, needs_keepers)?;
        if report.phase != DeferralPhase::Running {
            let shared = view.consumer().into_iter().flat_map(|consumer| &consumer.shared);
            let yielding = shared.flat_map(|(tp, sharers)| {
                let all = sharers.iter();
                all.filter(move |(id, sharing)| **sharing == Sharing::Yields && view.is_owner(*tp, id))
            });
            let ids = BTreeSet::from_iter(yielding.map(|(id, _)| id.as_str()));
            report.waits_for = self.awaited_members(group, ids.into_iter());
        }
        let deferrals = &self.elastic().deferrals;
        if report.waits_for.is_none() && deferrals.switchover(group).is_none() {
            let awaited = deferrals.awaited(group, now.mono_ms);
            let mut clauses = awaited.iter().filter_map(|awaited| clause(view, awaited));
            let mut named = Vec::from_iter(clauses.by_ref().take(NAMED_MAX));
            if let more @ 1.. = clauses.count() {
                named.push(format!("and {more} more"));
            }
            report.waits_for = (!named.is_empty()).then(|| named.join("; "));
        }
        Some(report)
    }

    /// Returns why the latest start was given up after [`Self::defer`] had accepted it.
    pub fn deferral_failure(&self, group: &str) -> Option<&NotDeferred> {
        self.elastic().deferrals.failure(group)
    }

    /// Returns whether a group reads a partition with a boundary, or is about to get one.
    pub fn is_deferring(&self, group: &str) -> bool {
        self.elastic().deferrals.is_starting(group) || !boundaries(self.model().view(group)).is_empty()
    }
}

impl Coordinator {
    /// Returns a snapshot in which no member counts as paused. It is empty unless the broker can assign the group.
    pub(super) fn operators_snapshot(&mut self, step: &mut Step<'_>, group: &str) -> Snapshot {
        self.snapshot_for(Initiator::Operator, step, group, &Uncounted)
            .unwrap_or_default()
    }

    pub(super) fn sources<'a>(
        &'a self,
        topics: &'a dyn Topics,
        group: &'a str,
        snapshot: &'a Snapshot,
    ) -> Sources<'a> {
        Sources {
            group: self.model().view(group),
            topics,
            ownership: &self.elastic().ownership,
            clients: &self.elastic().clients,
            steering: &self.elastic().steering,
            snapshot,
        }
    }

    fn plan_request(&self, sources: &Sources<'_>, request: DeferralRequest) -> Result<Planned, NotDeferred> {
        let view = sources.group;
        let topics = sources.topics;
        if topics.is_share_group(view.id) {
            let why = "it is a share group, and only consumer groups can defer";
            return Err(NotDeferred::Unfit(why.to_owned()));
        }
        if let Some(why) = self.deferral_obstacle(view.id) {
            return Err(NotDeferred::Unfit(why));
        }
        if view.brakes().is_suspended {
            return Err(NotDeferred::Suspended);
        }
        if view.brakes().needs_broker() {
            let why = "one of its keys, topics or partitions has a brake; lift that first";
            return Err(NotDeferred::Unfit(why.to_owned()));
        }
        let boundaries = boundaries(view);
        if boundaries.is_empty() {
            return sources.plan_start(request).map(Planned::Start);
        }
        let deferred = boundaries.iter().map(|tp| tp.0).collect();
        sources.check_fit(&deferred)?;
        if let Some(why) = sources.reason_to_cancel(&boundaries) {
            return Err(NotDeferred::Unfit(why));
        }
        boundaries.iter().try_for_each(|tp| sources.check_limit(*tp))?;
        let keepers = sources.keepers_for(&boundaries.iter().copied().collect(), request.keepers)?;
        if sources
            .lagging_without_boundary(request.min_lag.max(1))
            .is_empty()
        {
            return Ok(Planned::Keepers(keepers));
        }
        match sources.plan_start(request) {
            // A partition that cannot get a boundary does not keep the operator from changing the keepers.
            Err(_) if keepers != stored_keepers(view, &boundaries) => Ok(Planned::Keepers(keepers)),
            Err(NotDeferred::NoLag { .. }) => {
                sources.all_lags().check_commits(request.min_lag, &|_| false)?;
                Ok(Planned::Keepers(keepers))
            }
            result => result.map(Planned::Start),
        }
    }

    /// Returns why the broker cannot lay out the present members of a group.
    fn deferral_obstacle(&self, group: &str) -> Option<String> {
        let view = self.model().view(group);
        let has_own_assignor = view.members().any(|state| state.member.own_assignor().is_some());
        if has_own_assignor || (self.has_members(group) && view.members().next().is_none()) {
            return Some(
                "only its clients know its assignor, so the broker cannot assign its partitions".to_owned(),
            );
        }
        if let Some(why) = self.policy(group).objection(AdminRequest::Defer) {
            return Some(why.to_owned());
        }
        view.passed().filter(|it| it.has_direct_members)?.obstacle.clone()
    }

    /// Checks that this coordinator serves a group now.
    fn check_here(&self, group: &str) -> Result<(), NotDeferred> {
        let view = self.model().view(group);
        let why = if view.is_changing_shard() {
            "it is moving to another node"
        } else if view.passed().is_some() || view.is_returning() {
            "the node has yet to take it from Kafka"
        } else {
            return Ok(());
        };
        Err(NotDeferred::NotHeld(why.to_owned()))
    }

    /// Checks that this coordinator serves the fetches of these partitions.
    fn check_led(
        &self,
        topics: &dyn Topics,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), NotDeferred> {
        let mut found = partitions.iter().filter_map(|tp| topics.by_id(tp.0));
        match found.find(|topic| !self.model().reach.leads(topic.name)) {
            Some(topic) => Err(NotDeferred::NotHeld(format!(
                "topic {:?} is on its way to the node of the group",
                topic.name
            ))),
            None => Ok(()),
        }
    }

    fn defer_in(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        request: DeferralRequest,
    ) -> Result<(), NotDeferred> {
        let snapshot = self.operators_snapshot(step, group);
        let sources = self.sources(step.topics, group, &snapshot);
        let planned = self.plan_request(&sources, request)?;
        self.check_here(group)?;
        let start = match planned {
            Planned::Start(start) => start,
            Planned::Keepers(keepers) => {
                self.elastic_mut().deferrals.commanded(group, request.min_lag);
                self.change_keepers(step, group, keepers);
                return Ok(());
            }
        };
        self.check_led(step.topics, &start.lagging)?;
        let revocation = sources.revocation(start.lagging.iter().copied());
        let deferrals = &mut self.elastic_mut().deferrals;
        deferrals.commanded(group, request.min_lag);
        deferrals.begin_switchover(group, step.now.mono_ms, Occasion::Start(start));
        self.switch_over_for_operator(step, group, &snapshot, revocation);
        self.continue_switchover(step, group);
        self.deferral_failure(group).cloned().map_or(Ok(()), Err)
    }

    fn switch_over_for_operator(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        revocation: Revocation,
    ) {
        self.change(step, group, |elastic, group| {
            let permitted = elastic
                .control
                .admit(group.id, snapshot, Authority::Operator, vec![revocation]);
            elastic.postponed.forget_group(group.id);
            elastic.control.plan_soon(group);
            permitted.first().map_or(Rebalance::NotNeeded, |revocation| {
                elastic.ownership.begin_switchover(group, revocation)
            })
        });
    }

    /// Stores the number of keepers that an operator asks for, and starts the moves. 0 cancels the deferral.
    fn change_keepers(&mut self, step: &mut Step<'_>, group: &str, keepers: u16) {
        let view = self.model().view(group);
        let boundaries = boundaries(view);
        let is_idle = view.brakes().is_suspended || self.elastic().deferrals.switchover(group).is_some();
        if boundaries
            .iter()
            .any(|tp| stored_keepers(view, &[*tp]) != keepers)
        {
            let text = match keepers {
                0 => "an operator has cancelled the deferral; each key is read in log order again".to_owned(),
                _ => format!(
                    "an operator has given the deferral {}",
                    count(keepers.into(), "keeper")
                ),
            };
            self.store_keepers(step, group, keepers, text);
        }
        if !is_idle {
            let snapshot = self.operators_snapshot(step, group);
            let goal = self.goal(step, group, &snapshot, &boundaries);
            self.lay_out(step, group, &snapshot, &goal, Authority::Operator);
        }
    }

    /// Stores a number of keepers. A boundary that an earlier deferral has left in a topic without readers gets none.
    fn store_keepers(&mut self, step: &mut Step<'_>, group: &str, keepers: u16, text: String) {
        let read = BTreeSet::from_iter(boundaries(self.model().view(group)));
        self.inner.with_hooks(step, group, |elastic, group| {
            let is_running = |tp, present| present > 0 || read.contains(&tp);
            elastic.ownership.set_keepers(group, keepers.into(), is_running);
            elastic.trends.forget_group(group.id);
            elastic.control.plan_soon(group);
            note(group, text);
        });
    }
}
