//! The loop of a ShareFetch. A ShareAcknowledge is one that wants no records.
//!
//! ```text
//! advance: session, acknowledgements --> lock records --Work--> advance: confirm --Respond-->
//!                                          ^    '--Park--.            | nothing to send yet
//!                                          '-------------'------------'
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::ids::{LogId, Lsn};
use anabranch_core::limits::SHARE_RESPONSE_BYTES_MAX;
use anabranch_core::security::Operation::Read;
use anabranch_core::security::ResourceType::{Group, Topic};
use anabranch_core::share::{
    Delivery, PartitionKey, SessionRef, SessionRequest, ShareFault, ShareSettings, Shares,
};
use anabranch_wire::ErrorCode;
use bytes::Bytes;

use super::job::Backlog;
use super::{Done, Job};
use crate::fetch::progress::Conditions;
use crate::journal::Appender;
use crate::{Engine, Outcome};

/// How long a fetch waits that gets nothing because its member still holds records. Without a wait its client would spin.
const HELD_BACK_MS: u64 = 5;

/// Jobs that a fetch runs even after its deadline: a lookup, a scan and a read.
const JOBS_MIN: usize = 3;

/// The limits of a response.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// The most records; with 0 the request does not wait.
    pub records_max: usize,
    /// Until its deadline, the request locks no record unless its partitions have so many bytes from their first free one on.
    pub bytes_min: usize,
    /// The most bytes, unless the first record is larger.
    pub bytes_max: usize,
    /// When it is sent at the latest, in monotonic milliseconds.
    pub deadline_ms: u64,
}

/// One partition of a response.
#[derive(Debug, Default)]
pub struct PartitionResult {
    /// Why it cannot be read.
    pub error: ErrorCode,
    /// Why its acknowledgements were not applied.
    pub acknowledge_error: Option<Refused>,
    /// Batches with all acquired records, ascending.
    pub batches: Vec<Bytes>,
    /// The records that the member now holds, ascending.
    pub acquired: Vec<Delivery>,
}

/// The result of a request.
#[derive(Debug, Default)]
pub struct Response {
    /// The duration of a lock.
    pub lock_ms: u64,
    /// The partitions that the request named, and those with records or an error.
    pub partitions: BTreeMap<PartitionKey, PartitionResult>,
}

/// What the owner does next.
#[derive(Debug)]
pub enum Step {
    /// Run the job without the lock, and advance with its result.
    Work(Arc<Job>),
    /// Advance when one of these logs is woken, or at this monotonic time. Register under the same lock.
    Park(Vec<LogId>, u64),
    /// Send this once [`Outcome::after`] is durable.
    Respond(Result<Response, Refused>),
}

/// One request in progress. If it is dropped, its locks end as those of a lost response do.
#[derive(Debug)]
pub struct ShareFetch {
    request: SessionRequest,
    limits: Limits,
    session: Option<SessionRef>,
    /// The session's partitions that may still yield records.
    keys: Vec<PartitionKey>,
    job: Option<Arc<Job>>,
    jobs: usize,
    /// The backlog that was last measured.
    measured: Option<Backlog>,
    /// Whether that has reached [`Limits::bytes_min`] since the request last parked.
    has_enough: bool,
    response: Response,
}

impl ShareFetch {
    /// Creates the state of a request that has just arrived.
    pub fn new(request: SessionRequest, limits: Limits) -> Self {
        Self {
            request,
            limits,
            session: None,
            keys: Vec::new(),
            job: None,
            jobs: 0,
            measured: None,
            has_enough: false,
            response: Response::default(),
        }
    }

    /// Moves the deadline to now.
    pub fn end_wait(&mut self, now_ms: u64) {
        self.limits.deadline_ms = self.limits.deadline_ms.min(now_ms);
    }

    /// Returns the request.
    pub fn request(&self) -> &SessionRequest {
        &self.request
    }

    /// Gives a partition an error instead of records.
    pub fn withhold(&mut self, key: PartitionKey, error: ErrorCode) {
        self.response.partitions.entry(key).or_default().error = error;
    }

    /// Takes one step under the owner's lock. `done` is the result of the last step's job, if it had one.
    pub fn advance<J: Appender>(
        &mut self,
        engine: &mut Engine<J>,
        conditions: &Conditions<'_>,
        done: Done,
    ) -> (Step, Outcome) {
        let ((step, is_early), mut outcome) =
            engine.share(conditions.group_clock.now(conditions.now), |shares| {
                let step = self
                    .step(shares, conditions, done)
                    .unwrap_or_else(|refused| Step::Respond(Err(refused)));
                (step, shares.has_fault(ShareFault::RespondsEarly))
            });
        if is_early {
            outcome.after = Lsn(0);
        }
        (step, outcome)
    }

    fn step(
        &mut self,
        shares: &mut Shares<'_>,
        conditions: &Conditions<'_>,
        done: Done,
    ) -> Result<Step, Refused> {
        if conditions
            .permissions
            .is_some_and(|access| !access.permits(Read, Group, &self.request.group))
        {
            return Err(Refused::new(
                ErrorCode::GroupAuthorizationFailed,
                "Authorization failed.",
            ));
        }
        let settings = shares.settings(&self.request.group);
        self.response.lock_ms = settings.lock_ms;
        let session = match self.session.clone() {
            Some(session) => session,
            None => self.begin(shares, &settings, conditions)?,
        };
        let now_ms = conditions.now.mono_ms;
        let has_records = self
            .job
            .take()
            .is_some_and(|job| self.absorb(shares, &session, &settings, &job, done));
        let wants_records = self.limits.records_max > 0 && !self.request.closes() && !self.request.is_renewal;
        let is_overdue = now_ms >= self.limits.deadline_ms && self.jobs >= JOBS_MIN;
        if has_records
            || !wants_records
            || is_overdue
            || conditions.is_draining
            || conditions.bytes_allowed == 0
        {
            return Ok(self.respond());
        }
        let logs = self.readable_logs(shares, conditions);
        let bytes_max = self
            .limits
            .bytes_max
            .min(conditions.bytes_allowed)
            .min(SHARE_RESPONSE_BYTES_MAX);
        let bytes_min = self.limits.bytes_min.min(bytes_max);
        let gathers = bytes_min > 1 && !self.has_enough && now_ms < self.limits.deadline_ms;
        let records_max = if gathers { 0 } else { self.limits.records_max };
        let plan = shares.acquire(&session, &settings, &self.keys, records_max);
        let backlog = (gathers && !plan.is_held_back)
            .then(|| Backlog {
                parts: shares.backlog(&session, &settings, &self.keys),
                bytes_min,
            })
            .filter(|backlog| self.measured.as_ref() != Some(backlog));
        if !(plan.reads.is_empty() && plan.scans.is_empty() && plan.lookups.is_empty() && backlog.is_none()) {
            self.jobs += usize::from(!gathers);
            return Ok(Step::Work(Arc::clone(self.job.insert(Arc::new(Job {
                plan,
                bytes_max,
                backlog,
            })))));
        }
        if std::mem::take(&mut self.has_enough) {
            self.measured = None;
        }
        let is_brief = plan.is_held_back || logs.is_empty();
        if is_brief {
            self.limits.deadline_ms = self.limits.deadline_ms.min(now_ms + HELD_BACK_MS);
        }
        if now_ms >= self.limits.deadline_ms {
            return Ok(self.respond());
        }
        Ok(Step::Park(
            if is_brief { Vec::new() } else { logs },
            self.limits.deadline_ms,
        ))
    }

    fn respond(&mut self) -> Step {
        Step::Respond(Ok(std::mem::take(&mut self.response)))
    }

    fn begin(
        &mut self,
        shares: &mut Shares<'_>,
        settings: &ShareSettings,
        conditions: &Conditions<'_>,
    ) -> Result<SessionRef, Refused> {
        let session;
        (session, self.keys) = shares.enter_session(&self.request)?;
        for (key, ranges) in &self.request.partitions {
            let result = self.response.partitions.entry(*key).or_default();
            if !ranges.is_empty() {
                result.acknowledge_error = match resolve(shares, conditions, *key) {
                    Ok(_) => shares.acknowledge(&session, settings, &self.request, *key).err(),
                    Err(error) => Some(Refused::new(error, error.meaning())),
                };
            }
        }
        if self.request.closes() {
            shares.close_session(&session);
        }
        Ok(self.session.insert(session).clone())
    }

    /// Drops the partitions with an error. It runs at each step, so that a parked fetch does not outlive its permissions.
    fn readable_logs(&mut self, shares: &Shares<'_>, conditions: &Conditions<'_>) -> Vec<LogId> {
        let mut logs = Vec::with_capacity(self.keys.len());
        for key in std::mem::take(&mut self.keys) {
            match resolve(shares, conditions, key) {
                Err(error) => self.withhold(key, error),
                Ok(log)
                    if self
                        .response
                        .partitions
                        .get(&key)
                        .is_none_or(|result| result.error.is_ok()) =>
                {
                    self.keys.push(key);
                    logs.push(log);
                }
                Ok(_) => {}
            }
        }
        logs
    }

    /// Takes the result of a job. Returns whether the response has records.
    fn absorb(
        &mut self,
        shares: &mut Shares<'_>,
        session: &SessionRef,
        settings: &ShareSettings,
        job: &Job,
        done: Done,
    ) -> bool {
        if job.backlog.is_some() {
            (self.measured, self.has_enough) = (job.backlog.clone(), !done.is_backlog_short);
        }
        for (index, task) in job.plan.lookups.iter().enumerate() {
            match done.starts.get(index) {
                Some(Some(start)) => shares.start_at(session, task.view.key, *start),
                _ => self.withhold(task.view.key, ErrorCode::KafkaStorageError),
            }
        }
        for (index, task) in job.plan.scans.iter().enumerate() {
            match done.scans.get(index) {
                Some(Ok(scanned)) if shares.scanned(session, settings, task, scanned) => {}
                Some(Ok(_)) => self.keys.retain(|key| *key != task.view.key),
                _ => self.withhold(task.view.key, ErrorCode::KafkaStorageError),
            }
        }
        let (mut reads, mut has_records) = (done.reads.into_iter(), false);
        for task in &job.plan.reads {
            let picked = reads.next().and_then(Result::ok).unwrap_or_else(|| {
                self.withhold(task.view.key, ErrorCode::KafkaStorageError);
                Default::default()
            });
            let acquired = shares.confirm(session, settings, task, &picked.found, picked.upto);
            if task.is_last_delivery && done.redriven_for.as_deref() == Some(&*self.request.group) {
                shares.note_redriven(&self.request.group, task.view.key, task.records[0].offset);
            }
            if !acquired.is_empty() {
                // Clients drop the records of a partition with an error. A scan that has failed fails again.
                let result = self.response.partitions.entry(task.view.key).or_default();
                (result.error, result.batches, result.acquired) = (ErrorCode::None, picked.batches, acquired);
                has_records = true;
            }
        }
        has_records
    }
}

fn resolve(shares: &Shares<'_>, conditions: &Conditions<'_>, key: PartitionKey) -> Result<LogId, ErrorCode> {
    let topic = shares
        .state()
        .topic_by_id(key.0)
        .ok_or(ErrorCode::UnknownTopicId)?;
    if conditions
        .permissions
        .is_some_and(|access| !access.permits(Read, Topic, &topic.name))
    {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    topic.log(key.1).ok_or(ErrorCode::UnknownTopicOrPartition)
}
