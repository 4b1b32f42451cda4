//! Test help: classic consumers of topic "t" that follow the protocol, as leaders too.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;
use bytes::Bytes;

use super::fixture::{Bench, classic, fetch, read_assignment, subscription, t};
use crate::group::InheritedOffsets;
use crate::group::elastic::ClientSoftware;
use crate::group::protocol::{Subscription, encode_assignment};
use crate::group::*;

/// One consumer, with a connection of its own.
#[derive(Debug, Default)]
pub(crate) struct Consumer {
    pub(crate) protocols: Vec<&'static str>,
    pub(crate) instance_id: Option<String>,
    pub(crate) caller: Caller,
    /// Its latest successful JoinGroup response.
    pub(crate) joined: JoinAnswer,
    pub(crate) owned: BTreeSet<i32>,
    /// Every assignment that it got.
    pub(crate) assignments: Vec<Vec<i32>>,
    /// Where it was told to begin in partition 0.
    pub(crate) position: i64,
    /// It sends nothing, as if it were busy.
    pub(crate) is_silent: bool,
    pub(crate) must_join: bool,
    /// It keeps its position in a partition that is in two assignments in a row, as kafka-python 3 does.
    pub(crate) keeps_position: bool,
    /// It discards its next assignment and falls silent, to join again when it wakes.
    pub(crate) misses_assignment: bool,
    waiting: Option<Token>,
}

/// Group "g" on a coordinator as it is shipped.
pub(crate) struct Consumers {
    pub(crate) bench: Bench,
    pub(crate) all: Vec<Consumer>,
    /// What they subscribe to. Their leader assigns only "t".
    pub(crate) topics: Vec<&'static str>,
    tokens: u64,
}

impl Consumers {
    pub(crate) fn new(partitions: i32) -> Self {
        Self::with(GroupSettings::default(), partitions)
    }

    pub(crate) fn with(settings: GroupSettings, partitions: i32) -> Self {
        Self {
            bench: Bench::as_shipped(settings, &[("t", partitions)]),
            all: Vec::new(),
            topics: vec!["t"],
            tokens: 1 << 32,
        }
    }

    /// Adds a librdkafka consumer, which joins at its first turn.
    pub(crate) fn add(&mut self, protocols: &[&'static str]) -> &mut Consumer {
        self.tokens += 1;
        self.all.push(Consumer {
            protocols: protocols.to_vec(),
            caller: Caller {
                connection: Connection(self.tokens),
                software: ClientSoftware::new("librdkafka", "2.16.0"),
                ..Bench::caller()
            },
            must_join: true,
            ..Consumer::default()
        });
        self.all.last_mut().unwrap()
    }

    /// Gives each consumer some turns, over a second.
    pub(crate) fn run(&mut self) {
        for _ in 0..10 {
            (0..self.all.len()).for_each(|at| self.turn(at));
            self.bench.pass(100);
        }
        self.bench.check_fold();
    }

    /// Restarts the broker. Waiting requests are lost with their connections.
    pub(crate) fn restart(&mut self) {
        self.bench.restart();
        let bench = &mut self.bench;
        let effects = bench.coordinator.recover_slices(bench.now, &bench.topics);
        bench.take(effects);
        for consumer in &mut self.all {
            consumer.must_join |= consumer.waiting.take().is_some();
        }
    }

    pub(crate) fn owned(&self) -> Vec<Vec<i32>> {
        self.all
            .iter()
            .map(|one| one.owned.iter().copied().collect())
            .collect()
    }

    /// Whether the model says that a client leads.
    pub(crate) fn is_led(&self) -> bool {
        let consumer = self.bench.coordinator.groups()["g"].consumer();
        consumer.is_none_or(|consumer| consumer.led.is_some())
    }

    /// One consumer takes the response that it waits for, or sends its next request.
    pub(crate) fn turn(&mut self, at: usize) {
        let mut consumer = std::mem::take(&mut self.all[at]);
        match consumer.waiting {
            _ if consumer.is_silent => {}
            Some(token) => match self.bench.answer(token) {
                Some(Answer::Join(answer)) => self.joined(&mut consumer, answer),
                Some(Answer::Sync(answer)) => self.synced(&mut consumer, &answer),
                None => {}
            },
            None if consumer.must_join => self.join(&mut consumer),
            None => self.heartbeat(&mut consumer),
        }
        self.all[at] = consumer;
    }

    fn token(&mut self, consumer: &mut Consumer) -> Token {
        self.tokens += 1;
        *consumer.waiting.insert(Token(self.tokens))
    }

    fn join(&mut self, consumer: &mut Consumer) {
        if consumer.protocols != ["cooperative-sticky"] {
            consumer.owned.clear();
        }
        let owned: Vec<i32> = consumer.owned.iter().copied().collect();
        let metadata = subscription(&self.topics, &[("t", &owned)], None);
        let protocols = consumer.protocols.iter();
        let request = JoinGroup {
            version: 5,
            instance_id: consumer.instance_id.clone(),
            protocols: protocols
                .map(|name| ((*name).to_owned(), metadata.clone()))
                .collect(),
            ..classic(&consumer.joined.member_id, "", &[])
        };
        let (token, fresh) = (self.token(consumer), self.bench.fresh());
        let (bench, caller) = (&mut self.bench, &consumer.caller);
        let effects = bench
            .coordinator
            .join(bench.now, &bench.topics, fresh, token, caller, &request);
        bench.take(effects);
    }

    fn joined(&mut self, consumer: &mut Consumer, answer: JoinAnswer) {
        consumer.waiting = None;
        match answer.error {
            ErrorCode::None => {}
            ErrorCode::MemberIdRequired => return consumer.joined.member_id = answer.member_id,
            ErrorCode::UnknownMemberId if consumer.assignments.is_empty() => {
                return consumer.joined.member_id.clear();
            }
            other => panic!("{other} for {consumer:?}"),
        }
        let request = SyncGroup {
            group_id: "g".to_owned(),
            generation_id: answer.generation_id,
            member_id: answer.member_id.clone(),
            instance_id: consumer.instance_id.clone(),
            protocol_type: answer.protocol_type.clone(),
            protocol_name: answer.protocol_name.clone(),
            assignments: assign(
                &answer.members,
                self.bench.topics.by_name("t").unwrap().partitions,
            ),
        };
        consumer.joined = answer;
        let (token, bench) = (self.token(consumer), &mut self.bench);
        let effects = bench
            .coordinator
            .sync(bench.now, &bench.topics, token, &consumer.caller, &request);
        bench.take(effects);
    }

    fn synced(&mut self, consumer: &mut Consumer, answer: &SyncAnswer) {
        consumer.waiting = None;
        if answer.error == ErrorCode::RebalanceInProgress {
            return;
        }
        assert_eq!(answer.error, ErrorCode::None, "{consumer:?}");
        if std::mem::take(&mut consumer.misses_assignment) {
            consumer.is_silent = true;
            return;
        }
        let assigned = read_assignment(&answer.assignment).into_iter();
        let assigned: Vec<i32> = assigned.flat_map(|(_, partitions)| partitions).collect();
        let before = std::mem::replace(&mut consumer.owned, assigned.iter().copied().collect());
        consumer.must_join = !before.is_subset(&consumer.owned);
        let request = fetch(None, -1, Some(vec![(t(), assigned.clone())]));
        let bench = &mut self.bench;
        let (offsets, effects) = bench.coordinator.fetch(
            bench.now,
            &bench.topics,
            &consumer.caller,
            &request,
            &InheritedOffsets::new(),
        );
        bench.take(effects);
        let had_it = consumer.assignments.last().is_some_and(|last| last.contains(&0));
        if assigned.first() == Some(&0) && !(had_it && consumer.keeps_position) {
            consumer.position = offsets.unwrap()[0].1[0].offset;
        }
        consumer.assignments.push(assigned);
    }

    fn heartbeat(&mut self, consumer: &mut Consumer) {
        let request = Heartbeat {
            group_id: "g".to_owned(),
            generation_id: consumer.joined.generation_id,
            member_id: consumer.joined.member_id.clone(),
            instance_id: consumer.instance_id.clone(),
        };
        let bench = &mut self.bench;
        let (error, effects) =
            bench
                .coordinator
                .heartbeat(bench.now, &bench.topics, &consumer.caller, &request);
        bench.take(effects);
        consumer.must_join = error == ErrorCode::RebalanceInProgress;
        assert!(error.is_ok() || consumer.must_join, "{error} for {consumer:?}");
    }
}

/// A leader's assignment that none of the broker's assignors makes: in turn, from the last partition down. What
/// another member still owns is withheld.
fn assign(members: &[JoinedMember], partitions: i32) -> Vec<(String, Bytes)> {
    let owns = |member: &JoinedMember, partition: i32| {
        let owned = Subscription::parse(&member.metadata).unwrap().owned;
        owned.iter().any(|(_, owned)| owned.contains(&partition))
    };
    let assignment = |(rank, member): (usize, &JoinedMember)| {
        let is_free = |p: &i32| owns(member, *p) || !members.iter().any(|other| owns(other, *p));
        let own = (0..partitions).filter(|p| (partitions - 1 - p) as usize % members.len() == rank);
        let bytes = encode_assignment(&[("t".to_owned(), own.filter(is_free).collect())]);
        (member.member_id.clone(), bytes)
    };
    members.iter().enumerate().map(assignment).collect()
}
