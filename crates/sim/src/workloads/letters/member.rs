//! One process of the application: a consumer of either protocol that fetches ahead, as librdkafka does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anabranch_core::group::InheritedOffsets;
use anabranch_core::group::elastic::ClientSoftware;
use anabranch_core::group::protocol::{decode_assignment, encode_assignment, encode_subscription};
use anabranch_core::group::{
    Answer, Caller, CommitPartition, Connection, ConsumerHeartbeat, Heartbeat, JoinAnswer, JoinGroup,
    LeaveGroup, Leaver, OffsetCommit, OffsetFetch, SyncGroup, Token, TopicRef,
};
use anabranch_core::ids::Offset;
use anabranch_wire::ErrorCode;
use anyhow::Result;

use super::Plan;
use super::topics::{self, Fetched, GROUP, TOPIC};
use crate::broker::SteppedBroker;

pub(super) const POLL_INTERVAL_MS: i32 = 20_000;

/// Returns a caller. All look alike, as clients with default settings on one host do.
pub(super) fn caller(connection: u64) -> Caller {
    Caller {
        client_id: "rdkafka".to_owned(),
        host: "/10.0.0.1".to_owned(),
        connection: Connection(connection),
        software: ClientSoftware::new("librdkafka", "2.12.0"),
    }
}

#[derive(Default)]
pub(super) struct Member {
    /// Its connection to the coordinator. It fetches on the next.
    connection: u64,
    instance: Option<String>,
    id: String,
    /// 0 while it has to join.
    epoch: i32,
    awaited: Option<Token>,
    owned: BTreeSet<i32>,
    positions: BTreeMap<i32, Offset>,
    pub(super) queue: VecDeque<Fetched>,
    /// The offsets of its next commit.
    pub(super) stored: BTreeMap<i32, Offset>,
    pub(super) starts_ms: u64,
    pub(super) commits_ms: u64,
    /// It is stuck at a record, and leaves at this time.
    pub(super) stuck_until_ms: Option<u64>,
    /// Whether it has paused partition 0, and when it last did.
    pub(super) is_paused: bool,
    pub(super) paused_ms: u64,
    pub(super) poll_interval_ms: i32,
    pub(super) processed: u64,
}

impl Member {
    pub(super) fn new(connection: u64, instance: Option<String>, starts_ms: u64) -> Self {
        Self {
            connection,
            instance,
            starts_ms,
            poll_interval_ms: POLL_INTERVAL_MS,
            ..Self::default()
        }
    }

    /// Pauses partition 0, and seeks back to a record of it.
    pub(super) fn pause(&mut self, record: Fetched, now_ms: u64) {
        self.queue.retain(|one| one.id.0 != 0);
        self.positions.insert(0, record.offset);
        self.is_paused = true;
        self.paused_ms = now_ms;
    }

    pub(super) fn broker_restarted(&mut self) {
        if self.awaited.take().is_some() {
            self.epoch = 0;
        }
    }

    pub(super) fn commit(&mut self, broker: &mut SteppedBroker) {
        let one = |(partition, offset)| CommitPartition {
            partition,
            offset,
            leader_epoch: -1,
            metadata: None,
        };
        let partitions = Vec::from_iter(std::mem::take(&mut self.stored).into_iter().map(one));
        if partitions.is_empty() {
            return;
        }
        let logged = partitions.iter().map(|one| (one.partition, one.offset));
        broker.note(&format!(
            "m{} commits {:?}",
            self.connection,
            Vec::from_iter(logged)
        ));
        let request = OffsetCommit {
            version: 9,
            group_id: GROUP.to_owned(),
            generation_or_epoch: self.epoch,
            member_id: self.id.clone(),
            instance_id: self.instance.clone(),
            retention_ms: -1,
            topics: vec![(TopicRef::Id(TOPIC), partitions)],
        };
        broker.group(|groups, topics, now| groups.commit(now, topics, &caller(self.connection), &request));
    }

    fn assign(&mut self, broker: &mut SteppedBroker, owned: BTreeSet<i32>) {
        if !self.owned.is_subset(&owned) {
            self.commit(broker);
        }
        self.positions.retain(|partition, _| owned.contains(partition));
        self.queue.retain(|one| owned.contains(&one.id.0));
        self.is_paused &= owned.contains(&0);
        self.owned = owned;
    }

    /// Sends the group request that is due.
    pub(super) fn attend(&mut self, broker: &mut SteppedBroker, plan: &Plan, fresh: [u8; 16]) {
        let error = if plan.is_classic {
            self.attend_classic(broker, plan, fresh)
        } else {
            self.heartbeat(broker, self.epoch)
        };
        if !error.is_ok() && self.stuck_until_ms.is_none() {
            self.assign(broker, BTreeSet::new());
            self.epoch = 0;
            if matches!(error, ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId) {
                self.id.clear();
            }
        }
    }

    fn heartbeat(&mut self, broker: &mut SteppedBroker, member_epoch: i32) -> ErrorCode {
        self.id = format!("m{}", self.connection);
        let owned = (!self.owned.is_empty()).then(|| (TOPIC, self.owned.iter().copied().collect()));
        let request = ConsumerHeartbeat {
            version: 1,
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch,
            rebalance_timeout_ms: self.poll_interval_ms,
            topic_names: Some(vec!["t".to_owned()]),
            owned: Some(owned.into_iter().collect()),
            ..ConsumerHeartbeat::default()
        };
        match broker.group(|groups, topics, now| {
            groups.consumer_heartbeat(now, topics, [0; 16], &caller(self.connection), &request)
        }) {
            Ok(response) => {
                self.epoch = response.member_epoch;
                if let Some(assigned) = response.assignment.filter(|_| self.stuck_until_ms.is_none()) {
                    self.assign(broker, assigned.into_iter().flat_map(|(_, all)| all).collect());
                }
                ErrorCode::None
            }
            Err(refused) => refused.code(),
        }
    }

    fn attend_classic(&mut self, broker: &mut SteppedBroker, plan: &Plan, fresh: [u8; 16]) -> ErrorCode {
        if let Some(token) = self.awaited.take() {
            match broker.replies.remove(&token) {
                None => self.awaited = Some(token),
                Some(Answer::Join(joined)) => return self.sync(broker, plan, joined),
                Some(Answer::Sync(synced)) => {
                    let assigned = decode_assignment(&synced.assignment).unwrap_or_default();
                    self.assign(broker, assigned.into_iter().flat_map(|(_, all)| all).collect());
                    return synced.error;
                }
            }
            return ErrorCode::None;
        }
        let (group_id, member_id, instance_id) = (GROUP.to_owned(), self.id.clone(), self.instance.clone());
        let caller = &caller(self.connection);
        if self.epoch > 0 {
            let request = Heartbeat {
                group_id,
                generation_id: self.epoch,
                member_id,
                instance_id,
            };
            return broker.group(|groups, topics, now| groups.heartbeat(now, topics, caller, &request));
        }
        let request = JoinGroup {
            version: 5,
            group_id,
            session_timeout_ms: 8_000,
            rebalance_timeout_ms: self.poll_interval_ms,
            member_id,
            instance_id,
            protocol_type: "consumer".to_owned(),
            protocols: vec![("roundrobin".to_owned(), encode_subscription(["t"].into_iter()))],
        };
        let (token, outcome) = broker
            .engine
            .group_reply(broker.now, |groups, topics, now, token| {
                groups.join(now, topics, fresh, token, caller, &request)
            });
        broker.pass_on(outcome);
        self.awaited = Some(token);
        ErrorCode::None
    }

    fn sync(&mut self, broker: &mut SteppedBroker, plan: &Plan, joined: JoinAnswer) -> ErrorCode {
        (self.id, self.epoch) = (joined.member_id, joined.generation_id);
        if !joined.error.is_ok() {
            return joined.error;
        }
        let assignments = joined.members.iter().zip(0..).map(|(member, first)| {
            let partitions = (first..plan.partitions).step_by(joined.members.len()).collect();
            (
                member.member_id.clone(),
                encode_assignment(&[("t".to_owned(), partitions)]),
            )
        });
        let request = SyncGroup {
            group_id: GROUP.to_owned(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            instance_id: self.instance.clone(),
            assignments: assignments.collect(),
            ..SyncGroup::default()
        };
        let (token, outcome) = broker
            .engine
            .group_reply(broker.now, |groups, topics, now, token| {
                groups.sync(now, topics, token, &caller(self.connection), &request)
            });
        broker.pass_on(outcome);
        self.awaited = Some(token);
        ErrorCode::None
    }

    /// Looks up the positions that it lacks, and fetches.
    pub(super) fn fetch(&mut self, broker: &mut SteppedBroker, is_lost: bool) -> Result<()> {
        let lacking = Vec::from_iter(
            self.owned
                .iter()
                .copied()
                .filter(|one| !self.positions.contains_key(one)),
        );
        if !lacking.is_empty() {
            let request = OffsetFetch {
                group_id: GROUP.to_owned(),
                member_id: None,
                member_epoch: -1,
                topics: Some(vec![(TopicRef::Id(TOPIC), lacking)]),
            };
            let response = broker.group(|groups, topics, now| {
                groups.fetch(
                    now,
                    topics,
                    &caller(self.connection),
                    &request,
                    &InheritedOffsets::new(),
                )
            });
            let found = response
                .into_iter()
                .flatten()
                .flat_map(|(_, all)| all)
                .filter(|one| one.error.is_ok());
            self.positions
                .extend(found.map(|one| (one.partition, one.offset.max(0))));
        }
        let mut wanted = self.positions.clone();
        wanted.retain(|partition, _| *partition != 0 || !self.is_paused);
        if !wanted.is_empty() {
            let fetched = topics::fetch(broker, &caller(self.connection + 1), TOPIC, &wanted)?;
            for run in fetched.chunk_by(|one, next| one.id.0 == next.id.0) {
                let (first, last, verb) = (
                    run[0].id,
                    run[run.len() - 1].id,
                    if is_lost { "loses" } else { "gets" },
                );
                broker.note(&format!(
                    "m{} {verb} {} records, {first:?} to {last:?}",
                    self.connection,
                    run.len()
                ));
            }
            for one in fetched.into_iter().filter(|_| !is_lost) {
                self.positions.insert(one.id.0, one.offset + 1);
                self.queue.push_back(one);
            }
        }
        Ok(())
    }

    /// Leaves the group, unless it is a static member.
    pub(super) fn leave(&mut self, broker: &mut SteppedBroker, plan: &Plan) {
        if !plan.is_classic {
            self.heartbeat(broker, -1);
        } else if self.instance.is_none() {
            let request = LeaveGroup {
                group_id: GROUP.to_owned(),
                members: vec![Leaver {
                    member_id: self.id.clone(),
                    instance_id: None,
                }],
            };
            broker.group(|groups, topics, now| {
                groups.leave(now, topics, Connection(self.connection), &request)
            });
        }
    }

    pub(super) fn disconnect(&self, broker: &mut SteppedBroker) {
        broker.note(&format!("m{} ends", self.connection));
        for connection in [self.connection, self.connection + 1] {
            broker.engine.connection_closed(Connection(connection));
        }
    }
}
