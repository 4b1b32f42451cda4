//! A member of the group that moves between Kafka and a node, in upstream mode.
//!
//! It speaks either group protocol, one request at a time. After a few records it commits the offset of the record
//! that it will process next, so it can revoke at any heartbeat. After an assignment it commits its last slice offset
//! once more, as an application with a map of offsets does. It also commits that without an epoch when it is fenced, as Java does.

mod classic;

use std::collections::VecDeque;

use anabranch_core::group::elastic::ClientSoftware;
use anabranch_core::group::{CommitPartition, ConsumerHeartbeat, OffsetCommit, OffsetFetch, TopicRef};
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchIter, DecompressLimits, records};
use bytes::Buf;

use super::member::REBALANCE_MS;
use super::{Client, Seat};
use crate::message::{Answer, Edge, Got, Request, Want};
use crate::net::{CallId, Introduction, Line};
use crate::oracle::commits::check_map_commit;
use crate::oracle::moves::{GROUP, HEARTBEAT_MS, PARTITION, Side, TOPIC};
use crate::oracle::slice_of;
use crate::record::RecordId;
use crate::run::Ctx;
use crate::sights::Sight;

/// What it knows of the group's one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Unassigned,
    Unknown,
    Earliest,
    At(i64),
}

/// What it forgets when it dies, leaves or is removed.
#[derive(Debug, Default)]
struct Membership {
    /// Empty while it is away.
    id: String,
    epoch: i32,
    stage: classic::Stage,
    /// Its last ConsumerGroupHeartbeat has succeeded, so the next leaves the subscription out.
    is_known: bool,
    /// It has just heard that it is no member.
    is_fenced: bool,
    next_heartbeat_ms: u64,
    position: Position,
    fetched: VecDeque<(i64, RecordId)>,
}

/// The member.
#[derive(Debug)]
pub struct Visitor {
    seat: Seat,
    member: Membership,
    /// The request in flight, with its step and its time.
    call: Option<(CallId, u64, u64)>,
    /// The slice offset that it has committed last. It outlasts the membership.
    leftover: Option<i64>,
}

impl Visitor {
    /// Creates a member that has not joined.
    pub fn new(index: usize) -> Self {
        Self {
            seat: Seat::new(index),
            member: Membership::default(),
            call: None,
            leftover: None,
        }
    }
}

impl Membership {
    fn set_assigned(&mut self, is_assigned: bool) {
        if is_assigned == (self.position == Position::Unassigned) {
            self.position = if is_assigned {
                Position::Unknown
            } else {
                Position::Unassigned
            };
            self.fetched.clear();
            self.next_heartbeat_ms = 0;
        }
    }

    fn heartbeat(&mut self, member_epoch: i32) -> Request {
        let owned = (self.position != Position::Unassigned).then(|| (PARTITION.0, vec![PARTITION.1]));
        Request::ConsumerHeartbeat(ConsumerHeartbeat {
            version: 1,
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch,
            rebalance_timeout_ms: REBALANCE_MS,
            topic_names: (!std::mem::take(&mut self.is_known)).then(|| vec![TOPIC.to_owned()]),
            owned: Some(Vec::from_iter(owned)),
            ..ConsumerHeartbeat::default()
        })
    }

    fn next_request(
        &mut self,
        ctx: &mut Ctx<'_>,
        client: usize,
        leftover: &mut Option<i64>,
    ) -> Option<Request> {
        let protocol = ctx.oracle.moves.protocol;
        if std::mem::take(&mut self.is_fenced)
            && !self.id.is_empty()
            && let Some(offset) = *leftover
        {
            ctx.saw(Sight::CommitWithoutEpoch);
            return Some(self.commit(-1, offset));
        }
        if !ctx.oracle.moves.is_visiting {
            self.fetched.clear();
            self.position = Position::Unassigned;
            self.epoch = -1;
            ctx.oracle.moves.reads_until_ms.remove(&client);
        } else if self.id.is_empty() && protocol.assignor().is_some() {
            *self = Self::default();
        } else if self.id.is_empty() {
            (self.id, self.epoch) = (format!("visitor-{}", ctx.world.step()), 0);
        }
        if (self.epoch >= 0 || !self.id.is_empty()) && ctx.world.elapsed_ms() >= self.next_heartbeat_ms {
            if protocol.assignor().is_some() {
                let instance = client.is_multiple_of(2).then(|| format!("static{client}"));
                return Some(self.classic_request(protocol, instance));
            }
            return Some(self.heartbeat(self.epoch));
        }
        let is_unsplit = matches!(self.position, Position::At(offset) if slice_of(offset).is_none());
        if let Some(offset) = leftover.take_if(|_| is_unsplit) {
            return Some(self.commit(self.epoch, offset));
        }
        Some(match self.position {
            Position::Unassigned => return None,
            Position::Unknown => Request::OffsetFetch(OffsetFetch {
                group_id: GROUP.to_owned(),
                member_id: Some(self.id.clone()),
                member_epoch: self.epoch,
                topics: Some(vec![(TopicRef::Id(PARTITION.0), vec![PARTITION.1])]),
            }),
            Position::Earliest => Request::ListOffsets {
                tp: PARTITION,
                edge: Edge::Earliest,
            },
            Position::At(offset) if self.fetched.is_empty() => Request::Fetch {
                wants: vec![Want {
                    tp: PARTITION,
                    offset,
                }],
                wait_ms: HEARTBEAT_MS,
                bytes_max: 8_000,
            },
            Position::At(end) => {
                let count = self.fetched.len().min(1 + ctx.world.rng.index(5));
                for (_, id) in self.fetched.drain(..count) {
                    ctx.oracle.moves.processed(id, Side::Node);
                }
                let offset = self.fetched.front().map_or(end, |next| next.0);
                *leftover = slice_of(offset).map(|_| offset);
                self.commit(self.epoch, offset)
            }
        })
    }

    fn commit(&self, epoch: i32, offset: i64) -> Request {
        let partition = CommitPartition {
            partition: PARTITION.1,
            offset,
            leader_epoch: -1,
            metadata: None,
        };
        Request::OffsetCommit(OffsetCommit {
            version: 10,
            group_id: GROUP.to_owned(),
            generation_or_epoch: epoch,
            member_id: self.id.clone(),
            instance_id: None,
            retention_ms: -1,
            topics: vec![(TopicRef::Id(PARTITION.0), vec![partition])],
        })
    }

    fn take_records(&mut self, ctx: &mut Ctx<'_>, got: &Got, sent_ms: u64) {
        if got.error == ErrorCode::OffsetOutOfRange {
            self.position = Position::Earliest;
        }
        let bytes = got.batches.concat();
        for (at, header) in BatchIter::new(&bytes).flatten() {
            let set = records(
                &bytes[at..at + header.size()],
                &DecompressLimits::of_size(1 << 20),
            );
            let set = set.expect("a node serves valid batches");
            for record in (&set)
                .into_iter()
                .flatten()
                .filter(|record| set.offset_of(record) >= got.asked)
            {
                let (offset, id) = (set.offset_of(&record), record.value.unwrap_or_default().get_u64());
                ctx.oracle.judge(
                    ctx.oracle
                        .enabling
                        .check_offset(&(GROUP.to_owned(), PARTITION), offset),
                );
                match slice_of(offset) {
                    Some(_) => ctx.saw(Sight::MovingGroupSplit),
                    None => ctx
                        .oracle
                        .judge(ctx.oracle.moves.check_fetched(offset, id, sent_ms)),
                }
                self.fetched.push_back((offset, id));
            }
            self.position = Position::At(header.next_offset());
        }
    }
}

impl Client for Visitor {
    fn start(&mut self, ctx: &mut Ctx<'_>) {
        let software = ClientSoftware::new("apache-kafka-java", "4.3.1");
        ctx.net.introduce(
            self.seat.index,
            Introduction {
                software,
                ..Introduction::of(self.seat.index)
            },
        );
        self.seat.wake_in(ctx, 1, 0);
    }

    fn wake(&mut self, ctx: &mut Ctx<'_>, _what: u32) {
        let Some(request) = self.member.next_request(ctx, self.seat.index, &mut self.leftover) else {
            return self.seat.wake_in(ctx, HEARTBEAT_MS, 0);
        };
        let call = self.seat.send(ctx, Line::Group, request);
        self.call = Some((call, ctx.world.step(), ctx.world.elapsed_ms()));
    }

    fn answer(&mut self, ctx: &mut Ctx<'_>, _line: Line, call: CallId, answer: Option<Answer>) {
        use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
        let Some((_, sent, sent_ms)) = self.call.take_if(|own| own.0 == call) else {
            return;
        };
        let (member, mut pause_ms_max) = (&mut self.member, 20);
        let before_ms = member.next_heartbeat_ms;
        match answer {
            Some(_) if member.epoch < 0 => *member = Membership::default(),
            Some(Answer::Refused(FencedMemberEpoch | GroupIdNotFound | UnknownMemberId)) => {
                *member = Membership {
                    id: std::mem::take(&mut member.id),
                    is_fenced: true,
                    ..Membership::default()
                };
            }
            Some(Answer::ConsumerHeartbeat(answer)) => {
                ctx.oracle.judge(ctx.oracle.moves.check_member(&member.id, sent));
                (member.epoch, member.next_heartbeat_ms) = (answer.member_epoch, sent_ms + HEARTBEAT_MS);
                let is_assigned = answer
                    .assignment
                    .map(|all| all.iter().any(|(_, indexes)| !indexes.is_empty()));
                member.is_known = true;
                if let Some(is_assigned) = is_assigned {
                    member.set_assigned(is_assigned);
                }
            }
            Some(answer @ (Answer::Joined(_) | Answer::Synced(..) | Answer::Heartbeat(_))) => {
                if !member.classic_response(ctx, &answer, sent_ms) {
                    pause_ms_max = 300;
                }
            }
            Some(Answer::Offsets(topics)) => match topics[0].1.first().filter(|found| found.error.is_ok()) {
                Some(found) if found.offset < 0 => member.position = Position::Earliest,
                Some(found) => member.position = Position::At(found.offset),
                None => pause_ms_max = 300,
            },
            Some(Answer::Offset { offset }) => member.position = Position::At(offset),
            Some(Answer::Fetched(all)) => member.take_records(ctx, &all[0], sent_ms),
            // The commit of a fenced member may fail in any way. The offset in Kafka is what counts.
            Some(Answer::Committed(_)) if member.position == Position::Unassigned => {}
            Some(Answer::Committed(topics)) => {
                for (_, error) in topics.iter().flat_map(|(_, partitions)| partitions) {
                    ctx.oracle.judge(check_map_commit(&member.id, *error));
                }
                // The time that its next records take.
                pause_ms_max = 300;
            }
            // A pause after an error.
            _ => pause_ms_max = 300,
        }
        let readers = &mut ctx.oracle.moves.reads_until_ms;
        if member.position == Position::Unassigned {
            readers.remove(&self.seat.index);
        } else if member.next_heartbeat_ms != before_ms {
            readers.insert(self.seat.index, member.next_heartbeat_ms);
        }
        let pause_ms = ctx.world.rng.between(1, pause_ms_max);
        self.seat.wake_in(ctx, pause_ms, 0);
    }

    fn settle(&mut self, _ctx: &mut Ctx<'_>) {}

    fn die(&mut self, ctx: &mut Ctx<'_>) {
        self.seat.reborn(ctx);
        ctx.oracle.moves.reads_until_ms.remove(&self.seat.index);
        (self.member, self.call) = (Membership::default(), None);
        self.start(ctx);
    }

    fn seat(&self) -> &Seat {
        &self.seat
    }
}
