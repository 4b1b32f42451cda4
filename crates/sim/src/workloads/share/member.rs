//! A member of the share group, with its request as the server would drive it.

use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::group::{Caller, Connection};
use anabranch_core::ids::{LogId, Lsn};
use anabranch_core::share::{Acknowledgement, Delivery, Heartbeat, SessionRequest};
use anabranch_engine::share::{Done, Job, Limits, Response, ShareFetch, Step};
use anyhow::Result;

use super::backend::{Backend, GROUP, Later, Life, Status, TOPIC, TOPIC_NAME};
use super::{Phase, Run};

pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
pub(super) const RENEW: i8 = 4;

/// This member fetches nothing, and acknowledges the records of others.
pub(super) const INTRUDER: usize = 0;

/// A record that a member has received.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) index: i32,
    pub(super) record: Delivery,
}

#[derive(Default)]
pub(super) struct Member {
    /// The broker that it is connected to.
    pub(super) life: Option<Life>,
    admission: Option<Later<bool>>,
    member_epoch: i32,
    session_epoch: i32,
    /// The partitions that its last assignment had.
    partitions: i32,
    pub(super) held: Vec<Held>,
    /// It does nothing before this time.
    pub(super) due_ms: u64,
    pub(super) request: Option<Request>,
}

pub(super) struct Request {
    /// `None` until it is prepared.
    fetch: Option<ShareFetch>,
    prepared: Later<ShareFetch>,
    sent_ms: u64,
    acknowledged: Vec<(Held, i8)>,
    job: Option<Arc<Job>>,
    done: Done,
    has_read: bool,
    pub(super) parked_on: Vec<LogId>,
}

/// A response that waits for its journal entry.
pub(super) struct Outgoing {
    pub(super) member: usize,
    pub(super) life: Life,
    pub(super) after: Lsn,
    /// When it was made, and how many fetches were lost by then.
    made: (u64, u64),
    result: Result<Response, Refused>,
}

impl<B: Backend> Run<B> {
    pub(super) fn step_member(&mut self, id: usize) {
        self.members[id].life = self.members[id].life.or(self.broker.owner());
        let Some(life) = self.members[id]
            .life
            .filter(|life| self.broker.status(*life) == Status::Running)
        else {
            return;
        };
        let Some(mut request) = self.members[id]
            .request
            .take()
            .or_else(|| self.is_admitted(id, life).then(|| self.next_request(id, life)))
        else {
            return;
        };
        request.fetch = request.fetch.take().or_else(|| request.prepared.try_recv().ok());
        let (broker, now) = (&mut self.broker, self.now);
        let mut due_ms = now.mono_ms + self.rng.below(10);
        if let Some(job) = request.job.take() {
            let fails = self.phase == Phase::Faults && self.rng.percent(2);
            let mut read = |may_wait| {
                broker.read(life, may_wait, |source, cache| {
                    job.run(source, cache, &mut request.done)
                })
            };
            let is_done = fails || read(false) || (self.rng.percent(40) && read(true));
            request.job = (!is_done).then_some(job);
        } else if let Some(fetch) = &mut request.fetch {
            let (step, after) = broker.advance(life, fetch, std::mem::take(&mut request.done));
            request.parked_on.clear();
            match step {
                Step::Work(job) => (request.job, request.has_read) = (Some(job), true),
                Step::Park(logs, until_ms) => (request.parked_on, due_ms) = (logs, until_ms),
                Step::Respond(result) => {
                    self.outgoing.push_back(Outgoing {
                        member: id,
                        life,
                        after,
                        made: (now.mono_ms, self.oracle.lost_fetches),
                        result,
                    });
                    due_ms = u64::MAX;
                }
            }
        }
        (self.members[id].request, self.members[id].due_ms) = (Some(request), due_ms);
    }

    /// Returns whether a member may send its next heartbeat. A join may have to wait for Kafka.
    fn is_admitted(&mut self, id: usize, life: Life) -> bool {
        let member = &mut self.members[id];
        if member.member_epoch > 0 {
            return true;
        }
        let result = member
            .admission
            .get_or_insert_with(|| self.broker.admit(life))
            .try_recv();
        member.admission.take_if(|_| result.is_ok());
        result == Ok(true)
    }

    /// Counts the waiting responses that may have records.
    pub(super) fn open_fetches(&self) -> u64 {
        self.outgoing
            .iter()
            .filter(|one| {
                self.members[one.member]
                    .request
                    .as_ref()
                    .is_some_and(|request| request.has_read)
            })
            .count() as u64
    }

    fn heartbeat(&mut self, id: usize, life: Life, epoch: i32) {
        let heartbeat = Heartbeat {
            group: GROUP.to_owned(),
            member: id.to_string(),
            epoch,
            rack: None,
            topics: (epoch == 0).then(|| vec![TOPIC_NAME.to_owned()]),
        };
        let response = self
            .broker
            .share(life, |shares| shares.heartbeat(&Caller::default(), heartbeat));
        let member = &mut self.members[id];
        member.partitions = match response.as_ref().map(|response| response.assigned.as_deref()) {
            Ok(Some(&[(_, count)])) => count,
            Ok(_) => member.partitions,
            Err(_) => 0,
        };
        member.member_epoch = response.map_or(0, |response| response.epoch.max(0));
    }

    fn choose_acknowledgements(&mut self, id: usize) -> Vec<(Held, i8)> {
        let has_faults = self.phase == Phase::Faults;
        if self.members[id].session_epoch == 0 {
            return Vec::new();
        }
        if id == INTRUDER {
            let victim = self.rng.index(self.members.len());
            return Vec::from_iter(self.members[victim].held.first().map(|held| (*held, ACCEPT)));
        }
        let renews = self.phase == Phase::Stuck(Some(id)) || (has_faults && self.rng.percent(10));
        let (mut chosen, has_faults) = (Vec::new(), has_faults && self.rng.percent(70));
        for held in std::mem::take(&mut self.members[id].held) {
            let kind = match self.rng.below(100) {
                _ if renews => RENEW,
                _ if self.phase == Phase::Outage => RELEASE,
                0..15 if has_faults && held.record.count < 6 => RELEASE,
                15..19 if has_faults => REJECT,
                _ => ACCEPT,
            };
            self.members[id].held.extend(renews.then_some(held));
            self.oracle.sent(id, held, kind);
            chosen.push((held, kind));
        }
        chosen
    }

    fn next_request(&mut self, id: usize, life: Life) -> Request {
        let closes = self.phase == Phase::Faults && self.members[id].session_epoch > 0 && self.rng.percent(3);
        if id != INTRUDER {
            self.heartbeat(id, life, if closes { -1 } else { self.members[id].member_epoch });
        }
        let acknowledged = self.choose_acknowledgements(id);
        let member = &mut self.members[id];
        let epoch = if closes { -1 } else { member.session_epoch };
        member.session_epoch = epoch + 1;
        if closes {
            member.held.clear();
            self.oracle.gave_back(id);
        }
        let mut session = SessionRequest {
            group: GROUP.into(),
            member: id.to_string().into(),
            connection: Connection(id as u64),
            epoch,
            is_fetch: epoch == 0 || self.rng.percent(70),
            is_renewal: acknowledged.iter().any(|(_, kind)| *kind == RENEW),
            ..SessionRequest::default()
        };
        if session.is_fetch {
            let first = if epoch == 0 { 0 } else { self.plan.partitions };
            session.partitions.extend(
                (first..member.partitions.max(self.plan.partitions))
                    .map(|index| ((TOPIC, index), Vec::new())),
            );
        }
        for (held, kind) in &acknowledged {
            let (offset, ranges) = (
                held.record.offset,
                session.partitions.entry((TOPIC, held.index)).or_default(),
            );
            match ranges.last_mut() {
                Some(range) if range.last + 1 == offset => {
                    range.last = offset;
                    range.types.push(*kind);
                }
                _ => ranges.push(Acknowledgement {
                    first: offset,
                    last: offset,
                    types: vec![*kind],
                }),
            }
        }
        let wants_records = session.is_fetch && id != INTRUDER && member.held.is_empty();
        let limits = Limits {
            records_max: if wants_records {
                self.rng.between(1, self.plan.batch_max.min(self.plan.locks / 2)) as usize
            } else {
                0
            },
            bytes_min: 0,
            bytes_max: if self.rng.percent(15) {
                self.rng.between(1, 300) as usize
            } else {
                1 << 20
            },
            deadline_ms: self.now.mono_ms + self.rng.below(300),
        };
        Request {
            fetch: None,
            prepared: self.broker.prepare(life, ShareFetch::new(session, limits)),
            sent_ms: self.now.mono_ms,
            acknowledged,
            job: None,
            done: Done::default(),
            has_read: false,
            parked_on: Vec::new(),
        }
    }

    pub(super) fn receive(
        &mut self,
        Outgoing {
            member: id,
            made,
            result,
            ..
        }: Outgoing,
    ) -> Result<()> {
        let (response, member) = (result?, &mut self.members[id]);
        let request = member.request.take().expect("a response has a request");
        for (held, kind) in request.acknowledged.into_iter().filter(|_| id != INTRUDER) {
            if response.partitions[&(TOPIC, held.index)]
                .acknowledge_error
                .is_none()
            {
                self.oracle.confirmed(id, request.sent_ms..made.0, held, kind);
            }
        }
        for ((_, index), result) in response.partitions {
            self.oracle
                .delivered(id, made, index, &result.acquired, &result.batches)?;
            if !result.acquired.is_empty() {
                self.broker.check_delivery()?;
                self.active_ms = self.now.mono_ms;
            }
            if self.phase == Phase::Stuck(None) && !result.acquired.is_empty() {
                self.phase = Phase::Stuck(Some(id));
            }
            member
                .held
                .extend(result.acquired.into_iter().map(|record| Held { index, record }));
        }
        let is_slow = id == INTRUDER || (self.phase == Phase::Faults && self.rng.percent(4));
        member.due_ms = self.now.mono_ms + self.rng.below(if is_slow { 2 * self.plan.lock_ms } else { 30 });
        Ok(())
    }

    /// Ends a member's connection. The member goes on working, and acknowledges in its next session.
    pub(super) fn disconnect(&mut self, id: usize) {
        self.outgoing.retain(|response| response.member != id);
        let member = &mut self.members[id];
        if let Some(request) = member.request.take() {
            self.oracle.lost_fetches += u64::from(request.has_read);
            member.due_ms = self.now.mono_ms;
        }
        (member.session_epoch, member.admission) = (0, None);
        if let Some(life) = member
            .life
            .take()
            .filter(|life| self.broker.status(*life) == Status::Running)
        {
            self.broker
                .share(life, |shares| shares.connection_closed(Connection(id as u64)));
        }
        if !self.plan.is_ordered {
            self.oracle.gave_back(id);
        }
    }
}
