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

use super::*;
use crate::broker::spread::{self, Location};

impl Deployment {
    /// Starts two nodes without faults, and waits until both serve.
    fn of_two() -> Self {
        let mut nodes = Self::new(1, Layout::Spread, |upstream| {
            (upstream.start_ms, upstream.has_drains, upstream.failing_percent) = (vec![Some(0); 2], false, 0);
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
