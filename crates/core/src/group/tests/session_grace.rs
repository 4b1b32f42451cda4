//! Sessions that start late after a takeover, since clients may still wait for the former owner.

use super::fixture::{Bench, alive, modern};
use crate::group::Caller;
use crate::ids::Now;

const GRACE_MS: u64 = 45_000;

/// Has a new member's client, which `change` makes of the members' own, end their grace twice. Returns who is left
/// just before and at the end of an ordinary session.
fn members_left(change: impl Fn(&mut Caller)) -> [Vec<String>; 2] {
    let mut bench = Bench::new(&[("t", 2)]);
    bench.consumer(&modern("silent", &["t"])).unwrap();
    let back = bench.consumer(&modern("back", &["t"])).unwrap();
    let mono_ms = bench.now.mono_ms + GRACE_MS;
    bench.coordinator.restart_sessions(Now { mono_ms, ..bench.now });
    bench.pass(30_000);
    bench.consumer(&alive("back", back.member_epoch, None)).unwrap();
    let member = bench.coordinator.members(bench.now, "g").remove(0);
    let mut caller = Caller {
        client_id: member.client_id,
        host: member.client_host,
        ..Caller::default()
    };
    change(&mut caller);
    [14_999, 1].map(|ms| {
        bench
            .coordinator
            .end_session_grace(bench.now, "g", &caller, GRACE_MS);
        bench.pass(ms);
        let members = bench.coordinator.members(bench.now, "g").into_iter();
        members.map(|member| member.member_id).collect()
    })
}

#[test]
fn a_silent_member_whose_client_joins_again_has_only_its_own_session_timeout() {
    assert_eq!(members_left(|_| {}), [vec!["back", "silent"], vec!["back"]]);
    assert_eq!(members_left(|caller| caller.client_id.push('2'))[1].len(), 2);
    assert_eq!(members_left(|caller| caller.host.push('2'))[1].len(), 2);
}

#[test]
fn a_limit_shortens_the_grace_and_never_the_members_own_session() {
    for (limit_ms, ends_ms) in [(10_000, 45_000), (70_000, 70_000), (200_000, 90_000)] {
        let mut bench = Bench::new(&[("t", 2)]);
        bench.consumer(&modern("silent", &["t"])).unwrap();
        let mono_ms = bench.now.mono_ms + GRACE_MS;
        bench.coordinator.restart_sessions(Now { mono_ms, ..bench.now });
        for _ in 0..2 {
            bench
                .coordinator
                .limit_session_grace("g", GRACE_MS, bench.now.mono_ms + limit_ms);
        }
        for (ms, is_member) in [(ends_ms - 1, true), (1, false)] {
            bench.pass(ms);
            assert_eq!(
                bench.coordinator.is_member("g", "silent"),
                is_member,
                "{limit_ms}"
            );
            assert_eq!(bench.coordinator.awaits_member(bench.now, "g"), is_member);
        }
    }
}

#[test]
fn a_member_is_awaited_from_a_third_of_its_session_until_its_next_heartbeat() {
    let mut bench = Bench::new(&[("t", 2)]);
    let joined = bench.consumer(&modern("a", &["t"])).unwrap();
    for (ms, is_awaited) in [(15_000, false), (1, true)] {
        bench.pass(ms);
        assert_eq!(bench.coordinator.awaits_member(bench.now, "g"), is_awaited);
    }
    bench.consumer(&alive("a", joined.member_epoch, None)).unwrap();
    assert!(!bench.coordinator.awaits_member(bench.now, "g"));
}
