//! A principal without rights on any group, and the oracle that it changes none.
//!
//! It knows all that members know: it sends a copy of a request just before the request, with the same client id, address and
//! software. It may read every topic and use every transactional id, so only the rules about groups stop it. Those are the
//! server's own ([`anabranch_engine::rights`]), with ACLs from the journal. Its chance is its own and it schedules nothing,
//! so a run has the same course with and without its requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::InheritedOffsets;
use anabranch_core::group::{Caller, Connection, OffsetLookup};
use anabranch_core::meta::Command;
use anabranch_core::security::{
    ANONYMOUS, Acl, Authorizer, AuthorizerSettings, Operation, PatternType, Permission, ResourceType,
    SecurityChange, Subject,
};
use anabranch_core::txn::Claim;
use anabranch_engine::Outcome;
use anabranch_engine::fetch::Source;
use anabranch_engine::fetch::idle_slices::IdleSlices;
use anabranch_engine::rights::{Denied, GroupUse, Permissions};

use super::{Process, fetch};
use crate::message::{Request, TxnAction, Want};
use crate::net::Lane;
use crate::oracle::Violation;
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;

const SENTENCE: &str = "a principal without rights on a group does not change it";
const PRINCIPAL: &str = "User:intruder";
/// How many runs of a hundred have an intruder.
const RUNS_PERCENT: u64 = 10;
/// Its connections are numbered from here, apart from all others.
const FIRST_CONNECTION: u64 = 1 << 48;

/// What the intruder of a run is like.
#[derive(Clone, Copy, Debug)]
pub struct Intrusion {
    /// Whether it may describe groups.
    may_describe: bool,
    /// How many requests of a hundred it copies.
    percent: u64,
    /// A rule that is left out on purpose.
    unguarded: Option<GroupUse>,
}

impl Intrusion {
    /// Draws whether a run has one.
    pub fn draw(rng: &mut Rng) -> Option<Self> {
        rng.percent(RUNS_PERCENT).then(|| Self {
            may_describe: rng.percent(50),
            percent: rng.between(5, 50),
            unguarded: None,
        })
    }

    /// Returns the commands that turn ACLs on. All other clients are anonymous, and super users.
    fn commands(self) -> Vec<Command> {
        let mut rights = vec![
            (ResourceType::Topic, Operation::Read),
            (ResourceType::TransactionalId, Operation::Write),
        ];
        rights.extend(
            self.may_describe
                .then_some((ResourceType::Group, Operation::Describe)),
        );
        let acls = rights.into_iter().map(|(resource_type, operation)| Acl {
            resource_type,
            pattern_type: PatternType::Literal,
            name: "*".to_owned(),
            principal: PRINCIPAL.to_owned(),
            host: "*".to_owned(),
            operation,
            permission: Permission::Allow,
        });
        let on = SecurityChange::SetAuthorizer(Some(AuthorizerSettings {
            super_users: [ANONYMOUS.to_owned()].into(),
            allow_without_acl: false,
        }));
        let changes = acls.map(SecurityChange::AddAcl).chain([on]);
        changes.map(Command::Security).collect()
    }
}

/// Its connections to one broker process: one beside each of the others.
pub(super) struct Intruder {
    rng: Rng,
    callers: BTreeMap<Lane, Caller>,
    last_connection: u64,
}

impl Intruder {
    pub(super) fn new(rng: &Rng) -> Self {
        Self {
            rng: Rng::new(rng.state()),
            callers: BTreeMap::new(),
            last_connection: FIRST_CONNECTION,
        }
    }
}

/// Its rights for one request.
struct Guard<'a> {
    authorizer: Arc<Authorizer>,
    caller: &'a Caller,
    unguarded: Option<GroupUse>,
}

impl Permissions for Guard<'_> {
    fn permits(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        let subject = Subject::of_origin(&self.caller.host);
        self.authorizer.allows(subject, operation, resource_type, name)
    }
}

impl Guard<'_> {
    fn admits(&self, what: GroupUse, group: &str) -> bool {
        self.unguarded == Some(what) || self.permits(what.operation(), ResourceType::Group, group)
    }
}

/// Returns the group that a request names, and what it does with it.
fn use_of(request: &Request) -> Option<(GroupUse, &str)> {
    Some(match request {
        Request::Join(join) => (GroupUse::Membership, &join.group_id),
        Request::Sync(sync) => (GroupUse::Membership, &sync.group_id),
        Request::Heartbeat(heartbeat) => (GroupUse::Membership, &heartbeat.group_id),
        Request::Leave(leave) => (GroupUse::Membership, &leave.group_id),
        Request::ConsumerHeartbeat(heartbeat) => (GroupUse::Membership, &heartbeat.group_id),
        Request::OffsetCommit(commit) => (GroupUse::CommitOffsets, &commit.group_id),
        Request::OffsetFetch(fetch) | Request::StableOffsetFetch(fetch) => {
            (GroupUse::FetchOffsets, &fetch.group_id)
        }
        Request::OffsetDelete { group, .. } => (GroupUse::Delete, group),
        Request::Txn(request) => match &request.action {
            TxnAction::AddGroup(group) => (GroupUse::CommitInTransaction, group),
            TxnAction::CommitOffsets(commit) => (GroupUse::CommitInTransaction, &commit.group_id),
            _ => return None,
        },
        _ => return None,
    })
}

impl Process {
    /// Perhaps serves the intruder's copy of a request, and judges what that has done.
    pub(super) fn intrude(&mut self, ctx: &mut Ctx<'_>, intrusion: Intrusion, lane: Lane, request: &Request) {
        if self.node().state().security().authorizer().settings().is_none() {
            self.run(ctx, intrusion.commands());
        }
        let is_of_group = use_of(request).is_some()
            || matches!(request, Request::Fetch { .. } | Request::ListOffsets { .. });
        if !is_of_group || !self.intruder.rng.percent(intrusion.percent) {
            return;
        }
        let before = (self.store().last(), self.node().groups().groups().clone());
        let caller = self.intruder_caller(ctx, lane);
        let guard = Guard {
            authorizer: Arc::clone(self.node().state().security().authorizer()),
            caller: &caller,
            unguarded: intrusion.unguarded,
        };
        let outcomes = match (request, use_of(request)) {
            (Request::Fetch { wants, bytes_max, .. }, _) => {
                self.intrude_by_fetch(ctx, &guard, wants, *bytes_max)
            }
            (_, Some((what, group))) if !guard.admits(what, group) => {
                ctx.saw(Sight::IntruderDenied);
                Vec::new()
            }
            _ => Vec::from_iter(self.serve_intruder(ctx, &guard, request)),
        };
        let tells = |outcome: &Outcome| !(outcome.replies.is_empty() && outcome.look_again.is_empty());
        let what = if self.store().last() != before.0 {
            "has written to the journal"
        } else if *self.node().groups().groups() != before.1 {
            "has changed a group"
        } else if outcomes.iter().any(tells) {
            "has answered or woken other requests"
        } else {
            return;
        };
        let detail = format!("its copy of {} {what}", request.brief());
        ctx.oracle.judge(Err(Violation::new(SENTENCE, detail)));
    }

    fn intruder_caller(&mut self, ctx: &Ctx<'_>, lane: Lane) -> Caller {
        let intruder = &mut self.intruder;
        let caller = intruder.callers.entry(lane).or_insert_with(|| {
            let introduction = ctx.net.introduction(lane.0);
            let subject = Subject {
                principal: PRINCIPAL,
                ..Subject::of_origin(&introduction.host)
            };
            intruder.last_connection += 1;
            let caller = Caller {
                host: subject.origin(),
                client_id: introduction.client_id,
                connection: Connection(intruder.last_connection),
                software: introduction.software,
            };
            self.engine.introduced(&caller);
            caller
        });
        caller.clone()
    }

    pub(super) fn intruder_disconnected(&mut self, lane: Lane) {
        if let Some(caller) = self.intruder.callers.remove(&lane) {
            self.engine.connection_closed(caller.connection);
        }
    }

    /// Fetches the same offsets, or the log offsets in them: a member that did that would end the split.
    fn intrude_by_fetch(
        &mut self,
        ctx: &mut Ctx<'_>,
        guard: &Guard<'_>,
        wants: &[Want],
        bytes_max: usize,
    ) -> Vec<Outcome> {
        let mut wants = wants.to_vec();
        for want in &mut wants {
            if let Some(at) = SliceOffset::from_wire(want.offset).filter(|at| at.slice().is_some())
                && self.intruder.rng.percent(50)
            {
                want.offset = at.offset();
                ctx.saw(Sight::IntruderReadLog);
            }
        }
        let (now, fetch) = (self.group_now(ctx), fetch::understood(&wants, bytes_max));
        let denied = Denied::find(guard, self.node(), &fetch)
            .filter(|_| guard.unguarded != Some(GroupUse::FetchSlice));
        let allowed = denied.as_ref().map_or(&fetch, |denied| &denied.rest);
        let waits = (now.mono_ms, now.mono_ms);
        let screened = self.engine.screen_fetch(
            now,
            now.mono_ms,
            guard.caller,
            allowed,
            waits,
            &IdleSlices::default(),
        );
        let mut look = screened.look;
        if let Some(denied) = &denied {
            ctx.saw(Sight::IntruderDeniedSlice);
            denied.mark(&mut look);
        }
        self.engine
            .slices_fetched(now, guard.caller.connection, look.iter().flatten(), 0);
        // From memory alone: a read from the disk would use up a fault that was meant for another.
        // With a cache of its own, since what is cached decides where the responses of others end.
        let scans = anabranch_engine::slices::ScanCache::new(1 << 20);
        let reserved = fetch
            .read(self.store(), &scans, &look, Source::Memory)
            .and_then(|reads| {
                self.engine.note_searches(now, &look, &reads);
                self.engine.reserve(now, &look, &reads)
            });
        screened.outcome.into_iter().chain(reserved).collect()
    }

    /// Hands a request that was admitted to the coordinator.
    fn serve_intruder(&mut self, ctx: &Ctx<'_>, guard: &Guard<'_>, request: &Request) -> Option<Outcome> {
        let (now, fresh, caller) = (self.group_now(ctx), self.intruder.rng.id(), guard.caller);
        let engine = &mut self.engine;
        Some(match request {
            Request::ListOffsets { tp, .. } => {
                let end = self.node().log(self.log_of(*tp).ok()?)?.high_watermark();
                self.engine.offset_listed(caller, *tp, OffsetLookup::End(end));
                return None;
            }
            Request::OffsetFetch(fetch) | Request::StableOffsetFetch(fetch) => {
                let mut fetch = fetch.clone();
                if !guard.admits(GroupUse::FetchOffsetsAsMember, &fetch.group_id) {
                    (fetch.member_id, fetch.member_epoch) = (None, -1);
                }
                engine
                    .group(now, |groups, topics, now| {
                        groups.fetch(now, topics, caller, &fetch, &InheritedOffsets::new())
                    })
                    .1
            }
            // The others get here only if their rule is left out.
            Request::Join(join) => {
                engine
                    .group_reply(now, |groups, topics, now, token| {
                        groups.join(now, topics, fresh, token, caller, join)
                    })
                    .1
            }
            Request::Sync(sync) => {
                engine
                    .group_reply(now, |groups, topics, now, token| {
                        groups.sync(now, topics, token, caller, sync)
                    })
                    .1
            }
            Request::Heartbeat(beat) => {
                engine
                    .group(now, |groups, topics, now| {
                        groups.heartbeat(now, topics, caller, beat)
                    })
                    .1
            }
            Request::Leave(leave) => {
                engine
                    .group(now, |groups, topics, now| {
                        groups.leave(now, topics, caller.connection, leave)
                    })
                    .1
            }
            Request::ConsumerHeartbeat(beat) => {
                engine
                    .group(now, |groups, topics, now| {
                        groups.consumer_heartbeat(now, topics, fresh, caller, beat)
                    })
                    .1
            }
            Request::OffsetCommit(commit) => {
                engine
                    .group(now, |groups, topics, now| {
                        groups.commit(now, topics, caller, commit)
                    })
                    .1
            }
            Request::OffsetDelete {
                group,
                topic,
                partitions,
            } => {
                let named = [(topic.clone(), partitions.clone())];
                engine
                    .group(now, |groups, topics, now| {
                        groups.delete_offsets(now, topics, group, &named)
                    })
                    .1
            }
            Request::Txn(request) => {
                let claim = Claim {
                    id: &request.id,
                    producer: request.producer,
                };
                match &request.action {
                    TxnAction::AddGroup(group) => engine.add_to_transaction(now, claim, &[], Some(group)).1,
                    TxnAction::CommitOffsets(commit) => {
                        engine.stage_offsets(now, claim, request.protocol, commit).1
                    }
                    _ => return None,
                }
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Outcome, Run};
    use crate::world::Keep;

    fn run(seed: u64, percent: u64, unguarded: Option<GroupUse>) -> Outcome {
        let intrusion = Intrusion {
            may_describe: true,
            percent,
            unguarded,
        };
        let run = Run::arranged(seed, Keep::Nothing, |broker| {
            broker.intrusion = Some(intrusion);
            // Any reader changes what a full cache evicts, and so where the responses of others end.
            broker.cache_bytes = 64 << 20;
        });
        run.finish()
    }

    #[test]
    fn the_oracle_notices_each_rule_that_is_left_out() {
        for what in [
            GroupUse::Membership,
            GroupUse::CommitOffsets,
            GroupUse::CommitInTransaction,
            GroupUse::FetchOffsetsAsMember,
            GroupUse::FetchSlice,
            GroupUse::Delete,
        ] {
            let is_noticed = |seed| {
                run(seed, 50, Some(what))
                    .violation
                    .is_some_and(|found| found.invariant == SENTENCE)
            };
            assert!((1..=60).any(is_noticed), "{what:?}");
        }
    }

    /// The oracle sees durable state. This also covers what the coordinator only remembers.
    #[test]
    fn a_run_has_the_same_course_with_and_without_the_intruders_requests() {
        let mut slices = 0;
        for seed in 1..=3 {
            let (with, without) = (run(seed, 100, None), run(seed, 0, None));
            assert!(with.violation.is_none(), "seed {seed}: {:?}", with.violation);
            assert_eq!(with.fingerprint.course, without.fingerprint.course, "seed {seed}");
            slices += with.sights.count(Sight::IntruderDeniedSlice);
        }
        assert!(slices > 0);
    }
}
