//! `elastic.handover=revoke`: slots change owner only with a revocation and an assignment.

use super::moves::World;
use super::sharers::{half, moves};
use crate::elastic::{Handover, How};
use crate::group::ConsumerHeartbeat;
use crate::group::tests::fixture::{alive, modern};
use crate::ids::Offset;

impl World {
    /// A backlog under the default handover.
    pub(super) fn revoking(names: &[&'static str], end: Offset) -> Self {
        let mut world = Self::with_backlog(names, end);
        world.bench.topics.elastic.handover = Handover::Revoke;
        world
    }

    /// Returns the epoch at which a member was last assigned the partition.
    pub(super) fn assigned_at(&self, member: &str) -> Option<i32> {
        let group = self.bench.coordinator.model().view("g");
        group.consumer()?.held_since(member, self.key().0, 0)
    }

    /// A second passes in which only these members heartbeat.
    pub(super) fn second_of(&mut self, names: &[&'static str]) {
        self.bench.pass(1_000);
        self.plan();
        for name in names.repeat(3) {
            let member = self.members.get_mut(name).unwrap();
            let request = alive(name, member.member_epoch, member.assignment.take());
            *member = self.bench.consumer(&request).unwrap();
        }
    }

    pub(super) fn stop_splitting(&mut self, reason: &str) {
        self.step(|coordinator, step, _| {
            coordinator.change(step, "g", |elastic, group| {
                elastic
                    .ownership
                    .stop_splitting(group, &crate::elastic::clients::Certain::for_test(), reason)
            });
        });
    }
}

#[test]
fn a_newcomer_gets_slots_only_after_their_owner_has_revoked() {
    let mut world = World::revoking(&["a", "b"], 40_000).by_number(1_000);
    world.live(2);
    world.work("a", 2_000);
    world.work("b", 100);
    let (of_b, bystander) = (world.slots("b"), world.assigned_at("a"));
    world.join("c");
    for _ in 0..2 {
        world.second_of(&["a", "c"]);
    }
    assert_eq!(world.kinds(), ["split", "split"]);
    assert!(world.slots("c").is_empty() && world.slots("b") == of_b);
    world.live(1);
    assert!(!world.slots("c").is_empty());
    assert_eq!(world.slots("b").union(&world.slots("c")), of_b);
    assert_eq!(world.assigned_at("a"), bystander, "it is not involved");
}

#[test]
fn a_member_gets_the_slots_of_a_leaver_only_with_an_assignment() {
    let mut world = World::revoking(&["a", "b"], 40_000);
    world.live(2);
    world.work("a", 100);
    let (own, before) = (world.slots("a"), world.assigned_at("a"));
    world.leave("b");
    world.second_of(&[]);
    assert_eq!(world.slots("a"), own, "it has not heard of the revocation");
    world.live(1);
    assert!(world.slots("a").is_all() && world.assigned_at("a") > before);
}

#[test]
fn a_marked_group_is_unsplit_until_it_is_resumed() {
    let mut world = World::revoking(&["a", "b"], 40_000);
    world.live(2);
    world.work("a", 100);
    world.stop_splitting("member b seeks");
    world.restart();
    world.live(5);
    assert!(world.is_plain());
    assert_eq!(world.kinds(), ["split"]);
    let (now, topics) = (world.bench.now, world.bench.topics.clone());
    let why = world.bench.coordinator.eligibility(&topics, "g", world.key().0);
    assert!(why.unwrap_err().text.starts_with("member b seeks"));
    let (_, effects) = world.bench.coordinator.set_paused(now, &topics, "g", false);
    world.bench.take(effects);
    assert_eq!(
        world.bench.coordinator.eligibility(&topics, "g", world.key().0),
        Ok(())
    );
}

#[test]
fn a_static_member_that_is_replaced_during_a_split_gets_the_slots_of_its_predecessor() {
    let mut world = World::new(&["a"]);
    world.bench.topics.elastic.handover = Handover::Revoke;
    let as_instance = |request| ConsumerHeartbeat {
        instance_id: Some("i".to_owned()),
        ..request
    };
    let joined = world.bench.consumer(&as_instance(modern("b", &["t"]))).unwrap();
    world.members.insert("b", joined);
    world.calm();
    let parts = [("a", half(false)), ("b", half(true))];
    world.act(&moves(world.key(), How::Divide, Some("a"), &parts));

    world.bench.consumer(&as_instance(alive("b", -2, None))).unwrap();
    world.members.remove("b");
    let joined = world.bench.consumer(&as_instance(modern("c", &["t"]))).unwrap();
    world.members.insert("c", joined);
    world.calm();
    assert_eq!(world.slots("a"), half(false));
    assert_eq!(world.slots("c"), half(true));
}
