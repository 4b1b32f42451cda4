//! The retention of a split partition's offsets counts from the members' last commit.

use super::moves::World;
use crate::cursor::SliceOffset;
use crate::group::tests::fixture::{Bench, classic};
use crate::group::{GroupSettings, JoinGroup};

const DAY_MS: i64 = 86_400_000;

fn expire_after(bench: &mut Bench, ms: i64) {
    bench.now.wall_ms += ms;
    let effects = bench.coordinator.expire_all(bench.now, &bench.topics);
    bench.take(effects);
}

#[test]
fn a_commit_that_changes_no_position_restarts_the_retention() {
    for repeats_log_offset in [false, true] {
        let mut world = World::new(&["a", "b"]);
        world.split("a", "b");
        let at = match repeats_log_offset {
            true => SliceOffset::new(None, 100).unwrap(),
            false => world.position("a"),
        };
        world.bench.now.wall_ms += 10 * DAY_MS;
        world.commit("a", at);
        // Only a member of another topic stays.
        world.bench.topics.create("u", 1);
        world.bench.enter("", "range", &["u"]);
        world.leave("a");
        world.leave("b");
        expire_after(&mut world.bench, 7 * DAY_MS - 1);
        assert_eq!(world.bench.committed("t", 0), 100);
        expire_after(&mut world.bench, 1);
        assert_eq!(world.bench.committed("t", 0), -1);
    }
}

#[test]
fn no_offset_expires_while_a_member_is_about_to_join() {
    let mut bench = Bench::as_shipped(GroupSettings::default(), &[("t", 1)]);
    assert!(bench.commit("", -1, "t", 0, 5).is_ok());
    bench.join(&JoinGroup {
        version: 5,
        ..classic("", "range", &["t"])
    });
    expire_after(&mut bench, 7 * DAY_MS);
    assert_eq!(bench.committed("t", 0), 5);
}
