//! Members that may be JavaScript, and that are killed or frozen instead of leaving.

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;

use super::moves::{World, moved};
use super::steering::{fetch_at, fetcher, log_offset};
use crate::cursor::{SliceId, SliceOffset};
use crate::elastic::{Handover, WhyNot};
use crate::group::elastic::Screening;
use crate::group::tests::fixture::{Bench, alive, modern};
use crate::group::{ConsumerHeartbeat, GroupChange};

/// The time from a kill to the start of new members: a session, and the least rest of an id.
const PAUSE_MS: u64 = 62_000;

fn pod(deploy: usize, number: usize) -> &'static str {
    format!("pod-{deploy}-{number}").leak()
}

/// A group whose members are all replaced at each deploy.
struct Fleet {
    world: World,
    size: usize,
    deploys: usize,
    /// The position that the latest dead member with each id had.
    last_positions: BTreeMap<SliceId, SliceOffset>,
}

impl Fleet {
    fn new(size: usize) -> Self {
        let mut world = World::of_librdkafka(&["first"]).by_number(10);
        world.bench.topics.elastic.slices_max = 64;
        world.commit("first", log_offset(100));
        world.leave("first");
        Self {
            world,
            size,
            deploys: 0,
            last_positions: BTreeMap::new(),
        }
    }

    fn holders(&self) -> Vec<&'static str> {
        let names = self.world.members.keys().copied();
        names.filter(|name| !self.world.slots(name).is_empty()).collect()
    }

    /// Ends the heartbeats of all members, and closes their connections.
    fn kill(&mut self) {
        for name in self.holders() {
            let at = self.world.position(name);
            self.last_positions.extend(at.slice().map(|id| (id, at)));
        }
        for name in std::mem::take(&mut self.world.members).into_keys() {
            let coordinator = &mut self.world.bench.coordinator;
            coordinator.connection_closed(fetcher(name).connection);
            coordinator.connection_closed(Bench::caller_of(name).connection);
        }
        self.deploys += 1;
    }

    /// Kills all members, starts new ones, and lets a burst arrive.
    fn deploy(&mut self) {
        self.kill();
        self.world.bench.pass(PAUSE_MS);
        for number in 0..self.size {
            self.world.join(pod(self.deploys, number));
        }
        self.world.append(4_000);
        self.spread(12);
    }

    /// Lets members start and the planner work until every member has a slice, for at most so long.
    fn spread(&mut self, seconds: u64) {
        self.world.beat();
        for _ in 0..seconds {
            let mut owners = self.holders();
            if owners.len() == self.size {
                break;
            }
            if self.world.is_plain() {
                let owner = self.world.sole_owner();
                owners.extend(self.world.members.keys().filter(|name| **name == owner));
            }
            for name in owners {
                self.world.position(name);
            }
            self.world.wait(1);
        }
        self.world.poll();
    }

    /// Finishes the burst. Returns how many members shared it.
    fn finish(&mut self) -> usize {
        let holders = self.holders();
        if holders.is_empty() {
            let owner = self.world.sole_owner();
            self.world.commit(&owner, log_offset(self.world.end()));
            return 1;
        }
        self.world.finish_backlog().len()
    }

    fn cycle(&mut self) -> usize {
        self.deploy();
        self.finish()
    }

    /// Deploys until a member has the id of a dead one. Returns that member, and the dead one's position.
    fn until_an_id_returns(&mut self) -> (&'static str, SliceOffset) {
        for _ in 0..12 {
            self.deploy();
            for name in self.holders() {
                let id = self.world.position(name).slice().unwrap();
                if let Some(old) = self.last_positions.get(&id) {
                    return (name, *old);
                }
            }
            self.finish();
        }
        panic!("no id returns");
    }

    fn warnings(&self) -> Vec<&str> {
        let warnings = self.world.bench.notices.iter().filter(|notice| notice.is_warning);
        let texts = warnings.map(|notice| notice.text.as_str());
        texts.filter(|text| text.contains("slice ids")).collect()
    }

    fn screen(&mut self, client: &str, at: SliceOffset) -> Screening {
        let key = self.world.key();
        fetch_at(&mut self.world.bench, client, key, at.to_wire())
    }

    fn commit(&mut self, member: &str, at: SliceOffset) -> ErrorCode {
        let epoch = self.world.members[member].member_epoch;
        self.world.bench.commit(member, epoch, "t", 0, at.to_wire())
    }

    /// Returns what a frozen member must not change: the committed offset, the mark, and the number of holders.
    fn standing(&mut self) -> (i64, bool, usize) {
        (
            self.world.bench.committed("t", 0),
            self.world.is_marked(),
            self.holders().len(),
        )
    }
}

fn assert_stays_split(size: usize, deploys: usize) {
    let mut fleet = Fleet::new(size);
    for deploy in 0..deploys {
        assert_eq!(fleet.cycle(), size, "deploy {deploy}");
    }
    assert_eq!(fleet.warnings(), [""; 0]);
    fleet.world.bench.check_fold();
}

#[test]
fn a_declared_group_is_split_after_any_number_of_kills() {
    assert_stays_split(16, 10);
}

#[test]
fn forty_members_are_split_after_any_number_of_kills_in_depth() {
    assert_stays_split(40, 6);
}

#[test]
fn ids_return_although_the_broker_restarts_at_each_deploy_in_depth() {
    let mut fleet = Fleet::new(16);
    for deploy in 0..12 {
        assert_eq!(fleet.cycle(), 16, "deploy {deploy}");
        fleet.world.restart();
        fleet.world.recall(&[]);
        // Any client may have the end of the log from before the restart, so the group has to pass that.
        fleet.world.append(100);
        fleet.finish();
    }
}

#[test]
fn the_ids_of_replaced_static_members_return_in_depth() {
    let mut fleet = Fleet::new(16);
    let as_instance = |number: usize, request| ConsumerHeartbeat {
        instance_id: Some(format!("instance-{number}")),
        ..request
    };
    for deploy in 0..10_usize {
        for number in 0..16 {
            let world = &mut fleet.world;
            if let Some(old) = deploy.checked_sub(1).map(|before| pod(before, number)) {
                world
                    .bench
                    .consumer(&as_instance(number, alive(old, -2, None)))
                    .unwrap();
                world.bench.coordinator.connection_closed(fetcher(old).connection);
                world.members.remove(old);
            }
            let name = pod(deploy, number);
            let joined = world.bench.consumer(&as_instance(number, modern(name, &["t"])));
            world.members.insert(name, joined.unwrap());
        }
        fleet.world.append(4_000);
        fleet.spread(12);
        assert_eq!(fleet.finish(), 16, "deploy {deploy}");
        fleet.world.bench.pass(16_000);
        fleet.world.wait(1);
    }
}

#[test]
fn no_id_returns_before_the_group_has_passed_what_was_delivered_under_it() {
    let mut fleet = Fleet::new(16);
    let mut used = BTreeMap::new();
    for deploy in 0..10 {
        fleet.deploy();
        for name in fleet.holders() {
            let at = fleet.world.position(name);
            fleet.world.read(at, &[], 500);
            assert_eq!(used.insert(at.slice(), name), None, "deploy {deploy}");
        }
        if fleet.holders().len() < 16 {
            break;
        }
    }
    assert!(fleet.holders().len() < 16, "the ids run out");
    if fleet.holders().is_empty() {
        let owner = fleet.world.sole_owner();
        fleet.world.commit(&owner, log_offset(501));
    }
    for name in fleet.holders() {
        let at = fleet.world.position(name);
        fleet.world.read(at, &[], 501);
        fleet.world.commit(name, moved(at, 501));
    }
    fleet.spread(90);
    assert_eq!(fleet.holders().len(), 16);
}

#[test]
fn an_id_does_not_return_while_a_tool_reads_the_log_under_it() {
    let mut fleet = Fleet::new(16);
    fleet.cycle();
    let old = fleet.world.position(fleet.holders()[0]);
    for deploy in 0..10 {
        fleet.deploy();
        assert_eq!(fleet.screen("frozen", old), super::outside_readers::WITHHELD);
        assert_eq!(
            fleet.world.screened_for_tool(old),
            Screening::WholeLog(old),
            "deploy {deploy}"
        );
        for name in fleet.holders() {
            assert_ne!(fleet.world.position(name).slice(), old.slice());
        }
        fleet.finish();
    }
}

#[test]
fn the_fetch_of_a_woken_member_never_moves_the_group() {
    for restarts in [false, true] {
        let mut fleet = Fleet::new(16);
        let (holder, old) = fleet.until_an_id_returns();
        fleet.world.work(holder, 10);
        if restarts {
            fleet.world.restart();
            fleet.world.recall(&[]);
        }
        // The holder gives no sign by which the two could be told apart.
        fleet.world.paused.push(holder);
        fleet
            .world
            .bench
            .coordinator
            .connection_closed(fetcher(holder).connection);
        let before = fleet.standing();
        for _ in 0..17 {
            assert_ne!(fleet.screen("frozen", old), Screening::Serve);
            fleet.world.bench.pass(1_000);
            fleet.world.beat();
        }
        assert_eq!(fleet.standing(), before, "restarts: {restarts}");
        assert_ne!(
            fleet.world.position(holder).slice(),
            old.slice(),
            "the doubt ends"
        );
    }
}

#[test]
fn the_holder_of_a_returned_id_can_still_seek_back() {
    let mut fleet = Fleet::new(16);
    let (holder, old) = fleet.until_an_id_returns();
    fleet.world.work(holder, 10);
    fleet.screen(holder, old);
    fleet.world.wait(1);
    assert_eq!(fleet.world.bench.committed("t", 0), old.offset());
}

#[test]
fn an_old_commit_of_a_member_that_has_joined_again_neither_moves_nor_marks_the_group() {
    for restarts in [false, true] {
        let mut fleet = Fleet::new(16);
        let (holder, old) = fleet.until_an_id_returns();
        if restarts {
            fleet.world.restart();
            fleet.world.recall(&[]);
        }
        let other = fleet.holders().into_iter().find(|name| *name != holder).unwrap();
        let before = fleet.standing();
        for member in [holder, other] {
            assert_eq!(fleet.commit(member, old), ErrorCode::RebalanceInProgress);
            fleet.world.beat();
            assert_eq!(fleet.standing(), before, "restarts: {restarts}");
        }
        assert_eq!(fleet.finish(), 16);
    }
}

#[test]
fn a_returned_id_is_not_released_when_its_next_holder_leaves() {
    let mut fleet = Fleet::new(16);
    let (holder, old) = fleet.until_an_id_returns();
    fleet.finish();
    fleet.world.leave(holder);
    fleet
        .world
        .bench
        .coordinator
        .connection_closed(fetcher(holder).connection);
    fleet.world.wait(20);
    let bench = &fleet.world.bench;
    let pool = bench.coordinator.model().slice_ids(fleet.world.key()).unwrap();
    let id = old.slice().unwrap();
    assert!(pool.is_resting(id, bench.now.wall_ms), "{:?}", pool.get(id));
}

#[test]
fn a_declared_group_whose_ids_do_not_return_is_told_why_and_not_to_enable_it() {
    let seamless: fn(&mut World) = |world| world.bench.topics.elastic.handover = Handover::Seamless;
    let transactional: fn(&mut World) = |world| {
        world.step(|coordinator, step, _| {
            let change = GroupChange::TransactionalSlices {
                group: "g".to_owned(),
                is_set: true,
            };
            coordinator.inner_mut().parts_mut().0.record(step, change);
        });
    };
    for (obstacle, words) in [
        (seamless, "elastic.handover=revoke"),
        (transactional, "in transactions"),
    ] {
        let mut fleet = Fleet::new(16);
        obstacle(&mut fleet.world);
        while fleet.warnings().is_empty() {
            assert!(fleet.deploys < 10, "no warning");
            fleet.cycle();
        }
        let warning = fleet.warnings()[0];
        assert!(
            warning.contains(words) && warning.contains("expired sessions"),
            "{warning}"
        );
        for text in [warning, &WhyNot::IdsExhausted.sentence()] {
            assert!(
                !text.contains("group enable") && !text.contains("restart"),
                "{text}"
            );
        }
    }
}
