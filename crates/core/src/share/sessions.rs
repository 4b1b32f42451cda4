//! Share sessions, and the acknowledgements that are sent in them. Sessions are volatile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_wire::ErrorCode;

use super::members::{check_ids, invalid};
use super::outage::{Accepted, Moment};
use super::partition::{Edit, Holder};
use super::poll_size::PollSize;
use super::progress::Cause;
use super::{Order, PartitionKey, ShareFault, ShareGroups, ShareSettings, Shares};
use crate::Refused;
use crate::group::Connection;
use crate::ids::Offset;
use crate::limits::{SHARE_SESSION_PARTITIONS_MAX, reached};

const OPEN: i32 = 0;
const CLOSE: i32 = -1;

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// A range of acknowledged offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// One type for all offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub types: Vec<i8>,
}

impl Acknowledgement {
    /// Counts the offsets that it accepts or rejects.
    fn finished(&self) -> u64 {
        let finishing = self.types.iter().filter(|kind| [ACCEPT, REJECT].contains(kind));
        let each = if self.types.len() == 1 {
            self.last.abs_diff(self.first) + 1
        } else {
            1
        };
        finishing.count() as u64 * each
    }
}

/// What ShareFetch and ShareAcknowledge have in common.
#[derive(Clone, Debug, Default)]
pub struct SessionRequest {
    /// The group id.
    pub group: Arc<str>,
    /// The member id.
    pub member: Arc<str>,
    /// The connection, with which the session ends.
    pub connection: Connection,
    /// 0 opens the session, and -1 closes it.
    pub epoch: i32,
    /// Whether it is a ShareFetch, which adds its partitions to the session.
    pub is_fetch: bool,
    /// Whether it declares that it renews locks.
    pub is_renewal: bool,
    /// The partitions that it names, with their acknowledgements.
    pub partitions: BTreeMap<PartitionKey, Vec<Acknowledgement>>,
    /// The partitions that leave the session.
    pub forgotten: Vec<PartitionKey>,
}

impl SessionRequest {
    /// Returns whether it is the last request of its session.
    pub fn closes(&self) -> bool {
        self.epoch == CLOSE
    }
}

/// A session during one request.
#[derive(Clone, Debug)]
pub struct SessionRef {
    pub(super) group: Arc<str>,
    pub(super) holder: Holder,
}

/// A group id and a member id.
type SessionKey = (Arc<str>, Arc<str>);

#[derive(Debug)]
pub(super) struct Session {
    id: u64,
    connection: Connection,
    next_epoch: i32,
    partitions: BTreeSet<PartitionKey>,
    /// The partition that came first in the last response with records. The next begins after it.
    pub(super) served_first: Option<PartitionKey>,
    pub(super) poll_size: PollSize,
}

#[derive(Debug, Default)]
pub(super) struct Sessions {
    open: BTreeMap<SessionKey, Session>,
    last_id: u64,
    partitions: usize,
}

impl Sessions {
    /// Returns `None` if the session has ended or was replaced.
    pub(super) fn get_mut(&mut self, session: &SessionRef) -> Option<&mut Session> {
        let key = (Arc::clone(&session.group), Arc::clone(&session.holder.member));
        self.open
            .get_mut(&key)
            .filter(|found| found.id == session.holder.session)
    }

    pub(super) fn remove_group(&mut self, group: &str) {
        for key in Vec::from_iter(self.open.keys().filter(|key| *key.0 == *group).cloned()) {
            self.remove(&key);
        }
    }

    fn remove(&mut self, key: &SessionKey) {
        self.partitions -= self
            .open
            .remove(key)
            .map_or(0, |session| session.partitions.len());
    }
}

impl ShareGroups {
    /// Returns the partitions of a member's session, ascending.
    pub fn session_partitions(&self, request: &SessionRequest) -> Vec<PartitionKey> {
        let session = self
            .sessions
            .open
            .get(&(Arc::clone(&request.group), Arc::clone(&request.member)));
        session
            .into_iter()
            .flat_map(|session| &session.partitions)
            .copied()
            .collect()
    }
}

impl Shares<'_> {
    /// Checks the epoch of a request, and opens or updates its session. Returns the session with its partitions, ascending.
    pub fn enter_session(
        &mut self,
        request: &SessionRequest,
    ) -> Result<(SessionRef, Vec<PartitionKey>), Refused> {
        check_ids(&request.group, &request.member)?;
        let key = (Arc::clone(&request.group), Arc::clone(&request.member));
        if request.epoch == OPEN {
            self.open_session(&key, request)?;
        }
        let sessions = &mut self.all.sessions;
        let Some(session) = sessions.open.get_mut(&key) else {
            return Err(Refused::new(
                ErrorCode::ShareSessionNotFound,
                "the member has no share session; open one with epoch 0",
            ));
        };
        if ![CLOSE, session.next_epoch].contains(&request.epoch) {
            let message = format!(
                "the session's epoch is {}, not {}",
                session.next_epoch, request.epoch
            );
            return Err(Refused::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        let holder = Holder {
            member: Arc::clone(&request.member),
            session: session.id,
        };
        if request.is_fetch {
            session.connection = request.connection;
            sessions.partitions -= session.partitions.len();
            session.partitions.extend(request.partitions.keys());
            for forgotten in &request.forgotten {
                session.partitions.remove(forgotten);
            }
            sessions.partitions += session.partitions.len();
        }
        if reached::SHARE_SESSION_PARTITIONS_MAX.when(sessions.partitions > SHARE_SESSION_PARTITIONS_MAX) {
            sessions.remove(&key);
            let message = format!(
                "all share sessions together have their maximum of {SHARE_SESSION_PARTITIONS_MAX} partitions"
            );
            return Err(Refused::new(ErrorCode::ShareSessionLimitReached, message));
        }
        Ok((
            SessionRef { group: key.0, holder },
            self.all.session_partitions(request),
        ))
    }

    fn open_session(&mut self, key: &SessionKey, request: &SessionRequest) -> Result<(), Refused> {
        if !request.is_fetch {
            return Err(Refused::new(
                ErrorCode::InvalidShareSessionEpoch,
                "only ShareFetch opens a session",
            ));
        }
        if request.partitions.values().any(|ranges| !ranges.is_empty()) {
            return Err(invalid(
                "the first request of a session cannot acknowledge records",
            ));
        }
        let sessions = &mut self.all.sessions;
        sessions.remove(key);
        let max = self.context.broker().count("group.share.max.share.sessions") as usize;
        if reached::SHARE_SESSIONS_MAX.when(sessions.open.len() >= max) {
            let message = format!(
                "the broker has its maximum of {max} share sessions; raise group.share.max.share.sessions"
            );
            return Err(Refused::new(ErrorCode::ShareSessionLimitReached, message));
        }
        sessions.last_id += 1;
        let session = Session {
            id: sessions.last_id,
            connection: request.connection,
            next_epoch: OPEN,
            partitions: BTreeSet::new(),
            served_first: None,
            poll_size: PollSize::default(),
        };
        sessions.open.insert(key.clone(), session);
        Ok(())
    }

    /// Ends a session at its member's request, and releases the member's records.
    pub fn close_session(&mut self, session: &SessionRef) {
        let key = (Arc::clone(&session.group), Arc::clone(&session.holder.member));
        self.all.sessions.remove(&key);
        self.release_member(&key, false);
    }

    /// Ends the sessions of a connection. In key order their locks stay, since the members may still be working.
    pub fn connection_closed(&mut self, connection: Connection) {
        let ended = self
            .all
            .sessions
            .open
            .iter()
            .filter(|(_, session)| session.connection == connection);
        for key in Vec::from_iter(ended.map(|(key, _)| key.clone())) {
            self.all.sessions.remove(&key);
            let unlocks =
                self.settings(&key.0).order == Order::None || self.has_fault(ShareFault::DisconnectUnlocks);
            // A shutdown of the broker is no failed delivery.
            if !self.all.is_stopping {
                self.release_member(&key, !unlocks);
            }
        }
    }

    fn release_member(&mut self, (group, member): &SessionKey, keeps_sent: bool) {
        self.edit_all(
            group,
            |partition| partition.index.locks > 0,
            |edit| edit.release_member(member, keeps_sent),
        );
    }

    /// Applies the acknowledgements of a request for one partition: all of them, or none.
    pub fn acknowledge(
        &mut self,
        session: &SessionRef,
        settings: &ShareSettings,
        request: &SessionRequest,
        key: PartitionKey,
    ) -> Result<(), Refused> {
        let ranges = request.partitions.get(&key).map_or(&[][..], Vec::as_slice);
        let Some(first) = ranges.first() else {
            return Ok(());
        };
        check_ranges(ranges, request.is_renewal)?;
        if !settings.may_renew && ranges.iter().any(|range| range.types.contains(&RENEW)) {
            return Err(Refused::new(
                ErrorCode::InvalidRecordState,
                "the group has share.renew.acknowledge.enable=false",
            ));
        }
        if let Some(found) = self.all.sessions.get_mut(session) {
            let finished = ranges
                .iter()
                .map(Acknowledgement::finished)
                .fold(0, u64::saturating_add);
            found.poll_size.acknowledged(self.now.mono_ms, finished);
        }
        self.edit(&session.group, key, settings, |edit| {
            acknowledge(edit, &session.holder, ranges)
        })
        .unwrap_or_else(|| Err(not_held(first.first)))
    }
}

fn check_ranges(ranges: &[Acknowledgement], is_renewal: bool) -> Result<(), Refused> {
    let (mut previous, known) = (-1, GAP..=if is_renewal { RENEW } else { REJECT });
    for Acknowledgement { first, last, types } in ranges {
        if *first <= previous || last < first {
            return Err(invalid(format!(
                "the range {first} to {last} is empty, negative or not after the previous one"
            )));
        }
        if types.len() != 1 && types.len() as u64 != last.abs_diff(*first) + 1 {
            return Err(invalid(format!(
                "the range {first} to {last} has {} types; send one, or one for each offset",
                types.len()
            )));
        }
        if let Some(unknown) = types.iter().find(|kind| !known.contains(kind)) {
            return Err(invalid(format!(
                "{unknown} is not an acknowledgement type of this request"
            )));
        }
        previous = *last;
    }
    Ok(())
}

fn not_held(offset: Offset) -> Refused {
    Refused::new(
        ErrorCode::InvalidRecordState,
        format!("the member does not hold the record at offset {offset}; its lock may have expired"),
    )
}

fn acknowledge(edit: &mut Edit<'_>, holder: &Holder, ranges: &[Acknowledgement]) -> Result<(), Refused> {
    // Kafka ignores offsets below the start. In key order a member must learn that it has lost its key.
    let lowest = if edit.settings.order == Order::None {
        edit.partition.progress.start
    } else {
        0
    };
    let each = ranges.iter().flat_map(|range| {
        let kind = |offset: Offset| {
            *range
                .types
                .get((offset - range.first) as usize)
                .unwrap_or(&range.types[0])
        };
        (range.first.max(lowest)..=range.last).map(move |offset| (offset, kind(offset)))
    });
    if edit.accept_bundle(|bundle| {
        bundle.holder.member == holder.member
            && each
                .clone()
                .eq(bundle.offsets.iter().map(|offset| (*offset, ACCEPT)))
    }) {
        return Ok(());
    }
    edit.unbundle(|bundle| bundle.holder.member == holder.member);
    // However long a range is, this ends at the first offset that is not a head.
    for (offset, kind) in each.clone() {
        let is_own =
            |found: &Holder| found.member == holder.member || edit.planted.is(ShareFault::HolderUnchecked);
        let head = edit
            .partition
            .heads
            .get(&offset)
            .filter(|head| head.state.holder().is_some_and(is_own));
        head.and_then(|head| head.sent_at)
            .ok_or_else(|| not_held(offset))?;
        edit.has_accepted |= kind == ACCEPT;
    }
    // A member works through a response in order, so an accepted record comes after the failures before it.
    let mut released_at = Moment::default();
    for (offset, kind) in each {
        match kind {
            RELEASE => {
                edit.release(offset);
                released_at = edit.partition.outage.now();
            }
            REJECT => edit.give_up(offset, Cause::Rejected),
            RENEW => edit.renew(offset, holder),
            ACCEPT => {
                let head = &edit.partition.heads[&offset];
                edit.note_accepted(Accepted {
                    records: 1,
                    delivered_at: released_at.max(head.sent_at.unwrap_or_default()),
                    is_retry: head.deliveries > 1,
                });
                edit.complete(offset);
            }
            _ => edit.complete(offset),
        }
    }
    Ok(())
}
