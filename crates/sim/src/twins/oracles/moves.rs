//! *Few moves*: how often a member revokes, beyond what joins and leaves cause.

use std::collections::BTreeMap;

use crate::twins::history::{History, Revocation};
use crate::twins::time::Micros;

const FIVE_MINUTES: Micros = 300_000_000;
const IN_FIVE_MINUTES_MAX: usize = 6;
const HOUR: Micros = 3_600_000_000;
const IN_AN_HOUR_MAX: usize = 20;

/// A join or leave causes no revocation later than this, which covers a session timeout and a long poll.
const CAUSED_WITHIN: Micros = 150_000_000;

/// The most revocations of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::twins) struct Moves {
    pub(in crate::twins) in_five_minutes: usize,
    pub(in crate::twins) in_an_hour: usize,
    /// The revocations of all members that joins and leaves have caused.
    pub(in crate::twins) exempt: usize,
}

/// Returns each member's revocation times, without the first one after a join or leave.
pub(super) fn by_member(history: &History) -> BTreeMap<usize, Vec<Micros>> {
    let mut moves = BTreeMap::<_, Vec<_>>::new();
    let mut latest = BTreeMap::new();
    for &Revocation { at, member } in &history.revocations {
        let previous = latest.insert(member, at);
        let is_cause =
            |change: &Micros| previous < Some(*change) && (at - CAUSED_WITHIN..=at).contains(change);
        if !history.membership_changes.iter().any(is_cause) {
            moves.entry(member).or_default().push(at);
        }
    }
    moves
}

impl Moves {
    pub(in crate::twins) fn of(history: &History) -> Self {
        let moves = by_member(history);
        let most_within = |window: Micros| {
            let tails = moves
                .values()
                .flat_map(|times| (0..times.len()).map(|first| &times[first..]));
            let counts = tails.map(|tail| tail.partition_point(|at| *at < tail[0] + window));
            counts.max().unwrap_or(0)
        };
        Self {
            in_five_minutes: most_within(FIVE_MINUTES),
            in_an_hour: most_within(HOUR),
            exempt: history.revocations.len() - moves.values().map(Vec::len).sum::<usize>(),
        }
    }

    pub(super) fn violation(self) -> Option<String> {
        (self.in_five_minutes > IN_FIVE_MINUTES_MAX || self.in_an_hour > IN_AN_HOUR_MAX).then(|| {
            format!(
                "a member revokes up to {} times in 5 minutes, and {} times in an hour",
                self.in_five_minutes, self.in_an_hour
            )
        })
    }
}
