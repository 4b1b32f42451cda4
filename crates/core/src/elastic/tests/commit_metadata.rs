//! The metadata of offset commits in a split partition.

use super::moves::{World, moved};
use crate::cursor::SliceOffset;
use crate::group::InheritedOffsets;
use crate::group::tests::fixture::{Bench, fetch, t};
use crate::group::{CommitPartition, OffsetCommit};

fn commit(world: &mut World, member: &str, at: SliceOffset, metadata: &str) {
    let partition = CommitPartition {
        partition: 0,
        offset: at.to_wire(),
        leader_epoch: -1,
        metadata: Some(metadata.to_owned()),
    };
    world.bench.send_commit(&OffsetCommit {
        version: 9,
        group_id: "g".to_owned(),
        generation_or_epoch: world.members[member].member_epoch,
        member_id: member.to_owned(),
        retention_ms: -1,
        topics: vec![(t(), vec![partition])],
        ..OffsetCommit::default()
    });
}

/// Returns the metadata that a member gets, or an outsider.
fn metadata(world: &mut World, member: Option<&str>) -> String {
    let epoch = member.map_or(-1, |member| world.members[member].member_epoch);
    let request = fetch(member, epoch, Some(vec![(t(), vec![0])]));
    let (bench, caller) = (&mut world.bench, Bench::caller_of(member.unwrap_or("tool")));
    let (response, effects) = bench.coordinator.fetch(
        bench.now,
        &bench.topics,
        &caller,
        &request,
        &InheritedOffsets::new(),
    );
    bench.take(effects);
    response.unwrap()[0].1[0].metadata.clone()
}

#[test]
fn members_and_outsiders_get_the_latest_metadata() {
    let mut world = World::new(&["a", "b"]);
    commit(&mut world, "a", SliceOffset::new(None, 100).unwrap(), "unsplit");
    world.split("a", "b");
    assert_eq!(metadata(&mut world, Some("b")), "unsplit");
    let a = world.position("a");
    world.read(a, &[(150, 5)], 151);
    for text in ["moved", "same position"] {
        commit(&mut world, "a", moved(a, 151), text);
        assert_eq!(metadata(&mut world, Some("b")), text);
        assert_eq!(metadata(&mut world, None), text);
    }
    let journaled = world.bench.journal.len();
    commit(&mut world, "a", moved(a, 151), "same position");
    assert_eq!(world.bench.journal.len(), journaled, "a repeat writes nothing");
    world.restart();
    assert_eq!(metadata(&mut world, Some("a")), "same position");
}

#[test]
fn an_offset_map_is_returned_only_with_the_unsplit_offset_that_it_describes() {
    // One record in work, and nine finished ones.
    let map = "bgABAAk=";
    let mut world = World::new(&["a", "b"]);
    commit(&mut world, "a", SliceOffset::new(None, 100).unwrap(), map);
    assert_eq!(metadata(&mut world, Some("a")), map);
    world.split("a", "b");
    assert_eq!(metadata(&mut world, Some("b")), "");
    let a = world.position("a");
    world.read(a, &[(150, 5)], 151);
    commit(&mut world, "a", moved(a, 151), map);
    assert_eq!(metadata(&mut world, Some("b")), "");
    assert_eq!(
        metadata(&mut world, None),
        "",
        "the end of the split would keep it"
    );
}

#[test]
fn a_partition_whose_commit_has_an_offset_map_is_split_only_if_that_is_accepted() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    let at = SliceOffset::new(None, 100).unwrap();
    commit(&mut world, "a", at, "bgABAAk=");
    world.live(5);
    assert!(world.is_plain());
    world.bench.topics.accepted.push(crate::elastic::SignKind::Client);
    world.live(1);
    assert_eq!(world.kinds(), ["split"]);
}
