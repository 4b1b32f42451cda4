//! Orders of events at nodes that seeds meet too seldom.

use anabranch_core::cursor::{Cursor, CursorChange, Edit, Plain};
use anabranch_core::group::GroupChange;
use anabranch_core::meta::Command;
use anabranch_upstream::directory::Item;
use anabranch_upstream::kafka::Kafka as _;
use anabranch_upstream::shard::group_lock::{self, Entered};
use anabranch_upstream::shard::{Host, offsets};
use anabranch_wire::ErrorCode;
use tokio::sync::oneshot;

use super::super::kafka::NODES_GROUP;
use super::super::rejections::Rejection;
use super::*;
use crate::broker::spread::{self, Location};
use crate::sights::Sight;

impl Deployment {
    /// Starts two nodes without faults, and waits until both serve.
    fn of_two() -> Self {
        let mut nodes = Self::new(1, Layout::Spread, |upstream| {
            (upstream.start_ms, upstream.has_drains) = (vec![Some(0); 2], false);
            (upstream.failing_percent, upstream.strike_percent) = (0, 0);
        })
        .unwrap();
        nodes.start();
        nodes.pass(10_000).unwrap();
        nodes
    }

    /// Runs a request at a node, for up to a second.
    fn request<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &mut self,
        node: usize,
        work: impl FnOnce(Shard<Handle>) -> F,
    ) -> T {
        let (shard, (reply, mut response)) = (self.shard_at(node).unwrap(), oneshot::channel());
        let (link, work) = (shard.host.link.clone(), work(shard));
        link.spawn(Box::pin(async move { drop(reply.send(work.await)) }));
        let mut steps = (0..100).map(|_| self.pass(10).unwrap());
        steps.find_map(|()| response.try_recv().ok()).unwrap()
    }

    fn look_up(&mut self, node: usize, group: &'static str) -> Result<(), ErrorCode> {
        self.request(node, |shard| async move {
            offsets::look_up(&shard, group, None, false).await.map(drop)
        })
    }

    fn set_drained(&mut self, at: usize, node: usize, is_drained: bool) {
        let done = self.request(at, |shard| async move {
            let directory = shard.tenure().unwrap().directory();
            directory.set_drained(node as i32, is_drained).await
        });
        done.unwrap();
    }

    fn location(&self, node: usize, group: &str) -> Location {
        self.shard_at(node).unwrap().locate(Item::Group(group))
    }

    /// Has a node hold a new group, with these topics; `None` if the directory gives it to the other.
    fn hold(&mut self, node: usize, group: &'static str, topics: &[&str]) -> Option<Entered> {
        let topics = Vec::from_iter(topics.iter().map(ToString::to_string));
        self.request(node, |shard| async move {
            spread::admit(&shard, group, &topics, true).await?;
            group_lock::take_over(&shard, group).await.ok()
        })
    }
}

#[test]
fn a_node_that_cannot_read_the_directory_gives_no_offsets_of_a_group_that_another_holds() {
    let mut nodes = Deployment::of_two();
    nodes.impair(0, Outage::Uninformed, 60_000);
    // Its long poll of the directory ends.
    nodes.pass(2_500).unwrap();
    let mut names = ["a", "b", "c", "d", "e", "f"].into_iter();
    let (held, _lock) = names.find_map(|id| Some((id, nodes.hold(1, id, &[])?))).unwrap();
    assert_eq!(nodes.location(0, held), Location::Unplaced);
    assert_eq!(nodes.look_up(0, held), Err(ErrorCode::NotCoordinator));
    assert_eq!(nodes.look_up(0, "of Kafka"), Ok(()));
}

#[test]
fn a_group_keeps_its_state_if_it_returns_before_its_departure_is_acknowledged() {
    let mut nodes = Deployment::of_two();
    nodes.create_topic("t");
    let has_stored = |node: &usize| {
        nodes
            .request(*node, |shard| async move {
                spread::admit(&shard, "g", &["t".to_owned()], true).await?;
                shard.host.with(|core| {
                    let (reset, _) = core.engine.share(core.now, |shares| {
                        shares.prepare_reset("g")?;
                        shares.reset("g", "t", 0, 7)
                    });
                    reset.ok()
                })
            })
            .is_some()
    };
    let home = (0..2).find(has_stored).unwrap();
    let other = 1 - home;
    nodes.pass(3_000).unwrap();
    nodes.impair(home, Outage::Unacknowledged, 5_000);
    nodes.set_drained(other, home, true);
    nodes.pass(1_000).unwrap();
    assert_eq!(nodes.location(other, "g"), Location::Here);
    nodes.set_drained(other, home, false);
    nodes.set_drained(other, other, true);
    nodes.pass(1_000).unwrap();
    assert_eq!(nodes.location(other, "g"), Location::Elsewhere);
    nodes.pass(6_000).unwrap();
    assert_eq!(nodes.location(home, "g"), Location::Here);
    let start = nodes.shard_at(home).unwrap().host.with(|core| {
        let group = core.engine.node().shares().groups().get("g")?;
        group.positions().next().map(|(_, position)| position.start())
    });
    assert_eq!(start, Some(7));
}

#[test]
fn a_successor_gives_a_split_group_back_whose_last_member_had_just_left() {
    let mut nodes = Deployment::of_two();
    nodes.create_topic("t");
    let (home, _lock) = (0..2)
        .find_map(|node| Some((node, nodes.hold(node, "g", &["t"])?)))
        .unwrap();
    let tp = (nodes.oracles.replay.node().topic_by_name("t").unwrap().id, 0);
    let kept = Plain {
        offset: 7,
        ..Plain::default()
    };
    let mut cursor = Cursor::Plain(kept.clone());
    let edit = Edit::Divide { kept };
    CursorChange { version: 1, edit }.apply(&mut cursor);
    let split = Command::Group(GroupChange::Cursors {
        group: "g".to_owned(),
        cursors: vec![(tp.0, tp.1, cursor)],
    });
    let host = nodes.shard_at(home).unwrap().host;
    host.with(|core| {
        core.outcomes
            .push(core.engine.update(core.now, |update| update.run(vec![split])).1);
    });
    nodes.pass(200).unwrap();
    nodes.kill_node(home);
    let key = ("g".to_owned(), tp);
    assert_eq!(nodes.cluster.committed(&key), None);
    nodes.pass(20_000).unwrap();
    assert_eq!(nodes.cluster.committed(&key), Some(7));
    assert!(lock(&nodes.cluster.kafka).groups.is_free("g"));
}

/// How long Kafka rejects writes, in milliseconds.
const REJECTION_MS: u64 = 120_000;

/// The time within which a node that cannot write has lost its groups, in milliseconds.
const HANDOVER_MS: u64 = 25_000;

impl Deployment {
    /// Starts nodes without faults that hold the group "g", and returns them with the node that has it.
    fn holding(layout: Layout, count: usize) -> (Self, usize) {
        let mut nodes = Self::new(1, layout, |upstream| {
            upstream.start_ms = vec![Some(0); count];
            upstream.restarts_nodes = false;
        })
        .unwrap();
        nodes.set_calm(true);
        nodes.start();
        nodes.pass(20_000).unwrap();
        if layout == Layout::Spread && count > 1 {
            nodes.create_topic("t");
            let is_placed = |node: &usize| {
                nodes
                    .request(*node, |shard| async move {
                        spread::admit(&shard, "g", &["t".to_owned()], true).await?;
                        let (reset, _) = shard.host.with(|core| {
                            core.engine.share(core.now, |shares| {
                                shares.prepare_reset("g")?;
                                shares.reset("g", "t", 0, 7)
                            })
                        });
                        reset.ok()
                    })
                    .is_some()
            };
            (0..count).find(is_placed).unwrap();
            nodes.pass(3_000).unwrap();
        }
        let home = nodes.home().unwrap();
        (nodes, home)
    }

    /// Returns the node that serves the group "g" with a lease.
    fn home(&self) -> Option<usize> {
        let shard = &self.cluster.coordinator("g")?.shard;
        let is_served = shard.lease.holds() && shard.locate(Item::Group("g")) == Location::Here;
        is_served.then_some(shard.host.link.node)
    }

    fn reject(&mut self, node: Option<usize>, partition: Option<i32>, error: ErrorCode) {
        let now_ms = self.world.elapsed_ms();
        self.cluster.upstream.rejections.push(Rejection {
            node,
            partition,
            error,
            during_ms: now_ms..now_ms + REJECTION_MS,
        });
    }

    /// Returns numbers that rise with each new owner, and with each rebalance of the nodes' group.
    fn changes(&self) -> (u64, i32) {
        let generation = lock(&self.cluster.kafka).groups.generation(NODES_GROUP);
        (self.cluster.lives, generation)
    }
}

#[test]
fn a_node_that_cannot_write_gives_its_groups_up_once_and_returns_when_it_can() {
    for layout in [Layout::Spread, Layout::Fixed] {
        for error in [ErrorCode::RequestTimedOut, ErrorCode::TopicAuthorizationFailed] {
            let (mut nodes, home) = Deployment::holding(layout, 2);
            nodes.reject(Some(home), None, error);
            nodes.pass(HANDOVER_MS).unwrap();
            assert_eq!(nodes.home(), Some(1 - home), "{layout:?}, {error:?}");
            assert!(nodes.shard_at(home).is_none());
            let changes = nodes.changes();
            nodes.pass(REJECTION_MS - HANDOVER_MS).unwrap();
            assert_eq!(nodes.changes(), changes, "{layout:?}, {error:?}");
            nodes.pass(20_000).unwrap();
            assert!(nodes.shard_at(home).is_some_and(|shard| shard.lease.holds()));
            assert!(nodes.home().is_some());
        }
    }
}

#[test]
fn the_groups_reach_the_only_one_of_three_nodes_that_can_write() {
    for layout in [Layout::Spread, Layout::Fixed] {
        for step in [1, 2] {
            let (mut nodes, home) = Deployment::holding(layout, 3);
            for node in [home, (home + step) % 3] {
                nodes.reject(Some(node), None, ErrorCode::RequestTimedOut);
            }
            nodes.pass(2 * HANDOVER_MS).unwrap();
            assert_eq!(nodes.home(), Some((home + 2 * step) % 3), "{layout:?}, {step}");
        }
    }
}

#[test]
fn nothing_moves_while_no_other_node_can_write_the_journal() {
    for layout in [Layout::Spread, Layout::Fixed] {
        // A lone node; all writes of three; and only the group's journal, which no node can write.
        for (count, is_partial) in [(1, false), (3, false), (3, true)] {
            let (mut nodes, home) = Deployment::holding(layout, count);
            let journal = nodes.cluster.journal_of("g").filter(|_| is_partial);
            let changes = nodes.changes();
            nodes.reject(None, journal.map(i32::from), ErrorCode::NotEnoughReplicas);
            nodes.pass(REJECTION_MS + 20_000).unwrap();
            let found = (nodes.changes(), nodes.home());
            assert_eq!(found, (changes, Some(home)), "{layout:?}, {count}, {is_partial}");
        }
    }
}

#[test]
fn no_node_gives_its_groups_up_when_kafka_is_down_and_returns() {
    for layout in [Layout::Spread, Layout::Fixed] {
        let (mut nodes, _) = Deployment::holding(layout, 3);
        nodes.set_calm(false);
        nodes.cluster.upstream.failing_percent = 0;
        nodes.cluster.upstream.has_drains = false;
        (0..3).for_each(|node| nodes.impair(node, Outage::CutOff, 60_000));
        nodes.pass(60_000).unwrap();
        nodes.set_calm(true);
        nodes.pass(60_000).unwrap();
        assert!(nodes.home().is_some(), "{layout:?}");
        assert_eq!(nodes.sights.count(Sight::NodeAbsent), 0, "{layout:?}");
    }
}

#[test]
fn a_node_that_has_left_serves_what_it_can_write_once_it_is_alone() {
    let (mut nodes, home) = Deployment::holding(Layout::Fixed, 2);
    nodes.reject(Some(home), Some(0), ErrorCode::RequestTimedOut);
    nodes.pass(HANDOVER_MS).unwrap();
    assert_eq!(nodes.home(), Some(1 - home));
    nodes.kill_node(1 - home);
    nodes.pass(HANDOVER_MS).unwrap();
    let owner = nodes.cluster.owner(1).map(|owner| owner.shard.host.link.node);
    assert_eq!(owner, Some(home));
}
