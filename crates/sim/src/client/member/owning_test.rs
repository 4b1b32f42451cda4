//! Moments that runs meet once in a hundred thousand: what the model does in them, and what the oracles still refuse.

use anabranch_core::cursor::{ChainState, Cursor};
use anabranch_core::group::FetchedOffset;
use anabranch_core::node::Node;

use super::*;
use crate::Run;
use crate::client::member::library::KNOWN;
use crate::client::member::{Habits, Then};
use crate::oracle::commits::{Commits, Key};
use crate::oracle::slices::POSITION;
use crate::rng::Rng;

/// An eager member that keeps its positions, has just been given a partition, and has asked where to begin.
fn owner((group, tp): &Key, ctx: &mut Ctx<'_>) -> Member {
    let library = KNOWN.iter().find(|library| library.keeps_positions).unwrap();
    let habits = Habits {
        style: Style::Eager,
        whims: Vec::new(),
        ..Habits::draw(&mut Rng::new(1), (group, &[]), library, 99)
    };
    let mut member = Member::new(99, habits);
    member.take(ctx, &BTreeSet::from([*tp]));
    member
}

fn cursors(node: &Node) -> impl Iterator<Item = (Key, &Cursor)> {
    node.groups().groups().iter().flat_map(|(id, group)| {
        let cursors = group.cursors.iter();
        cursors.map(|(tp, cursor)| ((id.clone(), *tp), cursor))
    })
}

/// A plain cursor that is at 3 or beyond, and its offset.
fn plain(node: &Node) -> Option<(Key, i64)> {
    cursors(node).find_map(|(key, cursor)| match cursor {
        Cursor::Plain(plain) if plain.offset >= 3 => Some((key, plain.offset)),
        _ => None,
    })
}

/// A divided cursor, and a member that holds a chain of it.
fn held(node: &Node) -> Option<(Key, String)> {
    cursors(node).find_map(|(key, cursor)| {
        let Cursor::Divided(divided) = cursor else {
            return None;
        };
        let mut chains = divided.chains().map(|(_, chain)| chain);
        let chain = chains.find(|chain| chain.state() == ChainState::Held)?;
        Some((key, chain.member().to_owned()))
    })
}

/// What it commits, if the moment for a commit is now.
fn commits(member: &mut Member, ctx: &mut Ctx<'_>) -> Option<Vec<(Tp, i64)>> {
    member.sent.clear();
    member.commit(ctx, None, Then::Nothing);
    member.sent.pop_back().map(|(_, offsets)| offsets)
}

fn rejoins(member: &mut Member, ctx: &mut Ctx<'_>) {
    member.giving_up = true;
    member.after_commit(ctx, Then::Rejoin);
}

#[test]
fn a_position_is_committed_again_if_an_old_commit_may_have_undone_it() {
    Run::stop_at(plain, |ctx, (key, offset)| {
        let tp = key.1;
        let mut member = owner(&key, ctx);
        member.begin_at(ctx, tp, offset);
        assert_eq!(commits(&mut member, ctx), None, "it was told so");

        let mut member = owner(&key, ctx);
        member.forget_commit(tp);
        member.begin_at(ctx, tp, offset);
        assert_eq!(commits(&mut member, ctx), Some(vec![(tp, offset)]));
    });
}

#[test]
fn a_commit_that_is_lost_while_positions_are_kept_is_made_again() {
    Run::stop_at(plain, |ctx, (key, offset)| {
        let tp = key.1;
        let mut member = owner(&key, ctx);
        member.begin_at(ctx, tp, offset - 1);
        member.owned.get_mut(&tp).unwrap().done = offset;
        let lost = commits(&mut member, ctx).unwrap();
        rejoins(&mut member, ctx);
        member.committed(ctx, &lost, 0, Then::Nothing, None);
        member.take(ctx, &BTreeSet::from([tp]));
        assert_eq!(commits(&mut member, ctx), Some(lost));
    });
}

#[test]
fn kept_positions_may_be_behind_the_group_only_after_a_missed_generation() {
    Run::stop_at(plain, |ctx, (key, offset)| {
        // Members of the run may have gone back themselves.
        ctx.oracle.commits = Commits::default();
        let parts = BTreeSet::from([key.1]);
        let may_go_to = |ctx: &Ctx<'_>, to| ctx.oracle.commits.forward(&key, offset, to).is_ok();
        let mut member = owner(&key, ctx);
        member.begin_at(ctx, key.1, offset - 2);
        rejoins(&mut member, ctx);
        member.take(ctx, &parts);
        assert!(!may_go_to(ctx, offset - 2), "nobody else has had it");

        rejoins(&mut member, ctx);
        member.synced(ctx, None);
        member.take(ctx, &parts);
        assert!(may_go_to(ctx, offset - 2));
        assert!(!may_go_to(ctx, offset - 3), "below its own position");
    });
}

#[test]
fn a_plain_answer_to_the_holder_of_a_share_is_wrong_only_if_it_would_begin_there() {
    for (reads_already, expected) in [(true, None), (false, Some(POSITION))] {
        Run::stop_at(held, |ctx, (key, holder)| {
            let tp = key.1;
            let mut member = owner(&key, ctx);
            member.member_id = holder;
            let part = member.owned.get_mut(&tp).unwrap();
            part.position = reads_already.then_some(0);
            let asked = [(tp, part.serial)];
            let found = FetchedOffset {
                partition: tp.1,
                offset: ctx.oracle.replay.groups().committed(&key.0, tp).unwrap(),
                leader_epoch: -1,
                metadata: crate::oracle::metadata::of_partition(tp.1),
                error: ErrorCode::None,
            };
            let answer = Answer::Offsets(vec![(TopicRef::Id(tp.0), vec![found])]);
            member.resolved(ctx, ctx.world.step() + 1, &asked, Some(answer));
            let violated = ctx.oracle.violation().map(|violation| violation.invariant);
            assert_eq!(violated, expected, "{:?}", ctx.oracle.violation());
        });
    }
}
