//! The rules that depend on time or on large queues. The server's tests cover the protocol.

mod outages;
mod polls;
mod waiting_keys;

use anabranch_wire::ErrorCode;
use anabranch_wire::slot::Slot;

use super::queue_id::QueueId;
use super::settings::OffsetReset;
use super::*;
use crate::group::{Caller, Connection};
use crate::ids::Offset;
use crate::log::ObservedBounds;
use crate::meta::{Command, Resource};
use crate::node::{Node, Options};

const KEY: PartitionKey = (TopicId([1; 16]), 0);
const ORDERED: (&str, &str) = ("elastic.share.order", "key");
const LETTERS: (&str, &str) = ("errors.deadletterqueue.topic.name", "dlq.t");

/// Group `g` with the members 0 and 1, on a log whose records have these slots.
struct World {
    node: Node,
    now: Now,
    slots: Vec<u16>,
    /// The tags of their keys; without them each slot has one key.
    tags: Vec<u16>,
    sessions: Vec<SessionRef>,
}

impl World {
    fn new(configs: &[(&str, &str)], slots: impl IntoIterator<Item = u16>) -> Self {
        let (mut node, now) = (Node::new(Options::default()).unwrap(), Now::default());
        node.apply(
            &node
                .adopt_topic(now, ("t", KEY.0), 1, Default::default())
                .unwrap(),
        );
        let configs = configs.iter().chain(&[("share.auto.offset.reset", "earliest")]);
        let configs = configs
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect();
        node.apply(&Command::SetConfigs {
            resource: Resource::Group("g".into()),
            configs,
        });
        let mut world = Self {
            node,
            now,
            slots: slots.into_iter().collect(),
            tags: Vec::new(),
            sessions: Vec::new(),
        };
        world.connect(0);
        world
    }

    fn connect(&mut self, start: Offset) {
        let log = self.node.logs().next().unwrap().id();
        self.node.observe(
            log,
            ObservedBounds {
                start,
                last_stable: self.slots.len() as i64,
                ..Default::default()
            },
        );
        let mut shares = self.node.shares_mut(self.now);
        self.sessions = Vec::from_iter((0..2).map(|id: u64| {
            let join = Heartbeat {
                group: "g".into(),
                member: id.to_string(),
                topics: Some(vec!["t".into()]),
                ..Default::default()
            };
            shares.heartbeat(&Caller::default(), join).unwrap();
            let open = SessionRequest {
                group: "g".into(),
                member: id.to_string().into(),
                connection: Connection(id),
                is_fetch: true,
                ..Default::default()
            };
            shares.enter_session(&open).unwrap().0
        }));
    }

    /// Returns the offset and delivery count of each record.
    fn fetch(&mut self, member: usize) -> Vec<(Offset, i16)> {
        let Some(read) = self.lock(member) else {
            return Vec::new();
        };
        let (mut shares, found) = (
            self.node.shares_mut(self.now),
            Vec::from_iter(read.records.iter().map(|one| one.offset)),
        );
        let sent = shares.confirm(
            &self.sessions[member],
            &shares.settings("g"),
            &read,
            &found,
            Offset::MAX,
        );
        sent.iter().map(|one| (one.offset, one.count)).collect()
    }

    /// Has member 0 acknowledge all that it can get now. Returns the number of deliveries.
    fn work(&mut self, kind: impl Fn(Offset) -> i8) -> usize {
        let mut deliveries = 0;
        while let records @ [_, ..] = &self.fetch(0)[..] {
            assert!(records.iter().all(|(_, count)| *count <= 5));
            deliveries += records.len();
            self.acknowledge_all(0, records.iter().map(|(offset, _)| (*offset, kind(*offset))))
                .unwrap();
        }
        deliveries
    }

    fn letters_and_spared(&self) -> (usize, usize) {
        let partition = &self.node.shares().groups["g"].partitions[&KEY];
        (partition.index.parking.len(), partition.outage.spared())
    }

    /// Runs a fetch up to its read.
    fn lock(&mut self, member: usize) -> Option<ReadTask> {
        let (mut shares, session) = (self.node.shares_mut(self.now), &self.sessions[member]);
        let settings = shares.settings("g");
        loop {
            let plan = shares.acquire(session, &settings, &[KEY], 500);
            let (None, Some(task)) = (plan.reads.first(), plan.scans.first()) else {
                return plan.reads.first().cloned();
            };
            let upto = task.view.end.min(task.from + task.records_max as i64);
            let records = (task.from..upto)
                .map(|offset| (offset, Slot::new(self.slots[offset as usize]).unwrap()))
                .collect();
            let scanned = Scanned {
                records,
                tags: self
                    .tags
                    .get(task.from as usize..upto as usize)
                    .unwrap_or_default()
                    .to_vec(),
                upto,
            };
            assert!(shares.scanned(session, &settings, task, &scanned));
        }
    }

    fn acknowledge(&mut self, member: usize, offset: Offset, kind: i8) -> Result<(), ErrorCode> {
        self.acknowledge_all(member, [(offset, kind)].into_iter())
    }

    fn acknowledge_all(
        &mut self,
        member: usize,
        each: impl Iterator<Item = (Offset, i8)>,
    ) -> Result<(), ErrorCode> {
        let ranges = each.map(|(offset, kind)| Acknowledgement {
            first: offset,
            last: offset,
            types: vec![kind],
        });
        let partitions = [(KEY, ranges.collect())].into();
        let request = SessionRequest {
            partitions,
            is_renewal: true,
            ..Default::default()
        };
        let mut shares = self.node.shares_mut(self.now);
        shares
            .acknowledge(&self.sessions[member], &shares.settings("g"), &request, KEY)
            .map_err(|refused| refused.code())
    }

    fn wait(&mut self, ms: u64) {
        self.now.mono_ms += ms;
        self.node.shares_mut(self.now).on_time();
    }

    fn start_and_lag(&self) -> (Offset, u64) {
        let view = self
            .node
            .shares()
            .view(
                "g",
                &self.node.share_settings("g"),
                self.node.logs().next().unwrap(),
            )
            .unwrap();
        (view.start, view.lag)
    }

    fn restart(&mut self) {
        self.node = Node::restore(Options::default(), &self.node.snapshot()).unwrap();
        assert_eq!(self.node.recovered(self.now), None);
        self.connect(0);
    }
}

#[test]
fn a_retry_waits_twice_as_long_each_time_and_its_key_waits_with_it() {
    let mut world = World::new(&[ORDERED, ("elastic.share.retry.backoff.ms", "100")], [7, 7]);
    for (count, wait_ms) in (1..).zip([100, 200, 400, 800]) {
        assert_eq!(world.fetch(0), [(0, count)]);
        world.acknowledge(0, 0, 2).unwrap();
        world.wait(wait_ms - 1);
        assert_eq!(world.fetch(1), []);
        world.wait(1);
    }
    assert_eq!(world.fetch(0), [(0, 5)]);
    world.acknowledge(0, 0, 2).unwrap();
    assert_eq!(world.fetch(1), [(1, 1)]);
}

#[test]
fn the_grace_of_a_takeover_lengthens_sessions_and_no_lock() {
    let mut world = World::new(&[ORDERED], [7, 7]);
    assert_eq!(world.fetch(0), [(0, 1)]);
    world.wait(6_000);
    let ids = ["g".to_owned()].into();
    world.node.shares_mut(world.now).recover_arrived(&ids, 45_000);
    world.wait(29_999);
    assert_eq!(world.fetch(1), []);
    world.wait(1);
    assert_eq!(world.fetch(1), [(0, 2)]);
    world.wait(59_999);
    assert_eq!(world.node.shares().groups["g"].members.len(), 2);
    world.wait(1);
    assert_eq!(world.node.shares().groups["g"].members.len(), 0);
}

#[test]
fn an_ordered_lock_outlasts_its_connection_and_a_restart_until_it_expires() {
    let mut world = World::new(&[ORDERED], [7, 7]);
    assert_eq!(world.fetch(0), [(0, 1)]);
    world.node.shares_mut(world.now).connection_closed(Connection(0));
    world.wait(20_000);
    world.restart();
    world.wait(10_000);
    world.acknowledge(0, 0, 4).unwrap();
    world.wait(29_999);
    assert_eq!(world.fetch(1), []);
    world.wait(1);
    assert_eq!(world.fetch(1), [(0, 2)]);
    assert_eq!(world.acknowledge(0, 0, 1), Err(ErrorCode::InvalidRecordState));
}

#[test]
fn a_hot_key_travels_alone_and_hides_no_other() {
    let mut world = World::new(&[ORDERED], std::iter::repeat_n(7, 100_000).chain([8, 9]));
    assert_eq!(world.fetch(0), [(0, 1)]);
    assert_eq!(world.fetch(0), [], "it still holds a record");
    assert_eq!(world.fetch(1), [(100_000, 1)]);
    let blocker = world.node.shares().groups()["g"].blocker(KEY).unwrap();
    assert_eq!(
        (blocker.offset, blocker.waiting, blocker.member.as_deref()),
        (0, 99_999, Some("0"))
    );
    world.wait(45_000);
    assert_eq!(
        world.node.shares().usage.records,
        2,
        "an empty group keeps only what it has delivered"
    );
    world.node.shares_mut(world.now).delete_group("g").unwrap();
    assert_eq!(world.node.shares().usage, Usage::default());
}

#[test]
fn a_record_that_no_response_had_is_not_counted_as_delivered() {
    for configs in [&[][..], &[ORDERED]] {
        let mut world = World::new(configs, [7]);
        world.lock(0).unwrap();
        world.wait(30_000);
        world.lock(0).unwrap();
        world.node.shares_mut(world.now).connection_closed(Connection(0));
        assert_eq!(world.fetch(1), [(0, 1)]);
    }
}

#[test]
fn without_order_accepted_responses_need_no_heads_and_a_held_one_stops_only_its_slots() {
    for rounds in [3, 35] {
        let mut world = World::new(&[], std::iter::repeat_n(0, rounds * 4_096));
        let held = world.fetch(1);
        assert_eq!(world.work(|_| 1), rounds * (4_096 - 500));
        assert_eq!(world.start_and_lag(), (0, rounds as u64 * 500));
        assert_eq!(
            world.node.shares().usage.queues,
            if rounds == 3 { 0 } else { 500 }
        );
        world
            .acknowledge_all(1, held.iter().map(|(offset, _)| (*offset, 1)))
            .unwrap();
        assert_eq!(world.fetch(1)[0], (4_096, 1));
        world.restart();
        assert_eq!(world.work(|_| 1), (rounds - 1) * 500);
        assert_eq!(world.start_and_lag(), (rounds as i64 * 4_096, 0));
        assert_eq!(world.node.shares().usage, Usage::default());
    }
}

#[test]
fn the_lag_leaves_out_finished_and_deleted_records() {
    let mut world = World::new(&[], [0; 10]);
    world.fetch(0);
    [0, 4, 5]
        .into_iter()
        .for_each(|offset| world.acknowledge(0, offset, 1).unwrap());
    assert_eq!(world.start_and_lag(), (1, 7));
    world.restart();
    assert_eq!(world.start_and_lag(), (1, 7));
    world.connect(8);
    assert_eq!(
        (world.start_and_lag(), world.fetch(0)),
        ((8, 2), vec![(8, 1), (9, 1)])
    );
}

#[test]
fn a_change_has_the_bytes_of_the_format_page() {
    let locked = |offset| progress::Attempt {
        offset,
        deliveries: 1,
        stage: progress::Stage::Locked("m".into()),
    };
    let delta = Progress {
        start: 10,
        resume: [(3, 13), (4, 14)].into_iter().collect(),
        keys: BTreeMap::new(),
        attempts: [
            (QueueId::of_slot(7), locked(10)),
            (QueueId::of_slot(9), locked(11)),
        ]
        .into(),
    };
    assert_bytes_of_format_page(delta);
    let key = QueueId::of_key(7, 2);
    assert_bytes_of_format_page(Progress {
        start: 10,
        resume: [(7, 11)].into_iter().collect(),
        keys: [(key, 10)].into(),
        attempts: [(key, locked(10))].into(),
    });
}

fn assert_bytes_of_format_page(delta: Progress) {
    let command = Command::Share(ShareChange {
        group: "g".into(),
        kind: Kind::Records(KEY, delta),
    });
    let bytes = command.encode();
    let hex = Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).join(" ");
    assert!(
        include_str!("../../../../docs/format/share-groups.md").contains(&hex),
        "{hex}"
    );
    assert_eq!(Command::decode(&bytes), Ok(command));
    assert!((0..bytes.len()).all(|cut| Command::decode(&bytes[..cut]).is_err()));
}

#[test]
fn durations_are_those_of_iso_8601() {
    let parse = |text| OffsetReset::parse(&format!("by_duration:{text}"));
    assert_eq!(parse("P1DT1H1M1.5S"), Some(OffsetReset::ByDuration(90_061_500)));
    assert_eq!(
        [
            "", "P", "PT", "P1H", "PT-1S", "PT1S1M", "PT1e3S", "-PT1S", "P1M", "P1W"
        ]
        .map(parse),
        [None; 10]
    );
}

#[test]
fn a_group_that_moves_to_a_shard_with_another_ordering_key_resumes_at_its_start() {
    let mut source = World::new(&[ORDERED, ("elastic.order.by", "header:a")], [1, 2]);
    assert_eq!(source.fetch(0), [(0, 1)]);
    assert_eq!(source.fetch(1), [(1, 1)]);
    source.acknowledge_all(1, [(1, 1)].into_iter()).unwrap();
    let parcel = source.node.parcel(&[].into(), &["g".to_owned()].into());
    for (key, resume) in [("header:a", 2), ("header:b", 0)] {
        let mut target = World::new(&[ORDERED, ("elastic.order.by", key)], [1, 2]);
        target.node.apply(&Command::Replace(Box::new(parcel.clone())));
        let partition = &target.node.shares().groups["g"].partitions[&KEY];
        assert_eq!(partition.progress.slot_resume(2), resume, "{key}");
    }
}
