//! When an owner gives topics and groups away.
//!
//! Ties and a hindrance move them at once, and a new node gets its part after a moment. Uneven traffic has to last, and the
//! longer the more recently it has caused moves.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::traffic::Traffic;
use super::{Tenure, moves};
use crate::directory::load;
use crate::directory::rules::{self, Live, Move};
use crate::directory::standing::NodeEntry;
use crate::directory::table::{Bundle, Table};
use crate::shard::{Host, Shard};

const BALANCE_INTERVAL: Duration = Duration::from_millis(500);

/// A new node is filled from this time after it began to serve, so that nodes which start together are filled together.
const FILL_DELAY: Duration = Duration::from_secs(2);
const FILL_TIME_MAX: Duration = Duration::from_secs(60);

/// How long the load must be uneven. The least is over two periods of [`Traffic`], so that a burst moves nothing.
const PATIENCE_MIN: Duration = Duration::from_secs(12);
const PATIENCE_MAX: Duration = Duration::from_secs(768);

pub(super) struct Departures {
    /// The receivers at the last look.
    known: Live,
    /// Those that have yet to get their part, and since when.
    newcomers: BTreeMap<u16, Instant>,
    /// The moves that would even the load out, with the version and the receivers that they were planned for.
    planned: (u64, Live, Vec<Move>),
    balanced_at: Instant,
    uneven_since: Option<Instant>,
    /// It doubles with each round of moves, and halves after four times as long without one.
    patience: Duration,
    patience_since: Instant,
}

impl Departures {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            known: Live::new(),
            newcomers: BTreeMap::new(),
            planned: Default::default(),
            balanced_at: now,
            uneven_since: None,
            patience: PATIENCE_MIN,
            patience_since: now,
        }
    }

    /// Returns the moves that are due.
    pub(super) fn due(&mut self, shard: &Shard<impl Host>, tenure: &Tenure, traffic: &Traffic) -> Vec<Move> {
        let (table, own, now) = (tenure.directory.table(), tenure.shard, shard.now());
        let receivers = tenure.directory.receivers(&table);
        let is_willing = table.announced(own).is_some_and(NodeEntry::takes_work);
        if !receivers.contains(&own) {
            let is_withdrawing = !is_willing && table.announced(own).is_some() && !table.is_empty(own);
            return match is_withdrawing {
                true => load::evacuate(&table, &receivers, own),
                false => Vec::new(),
            };
        }
        let mut moves = rules::gather(&table, &receivers, own);
        // A node that has not announced itself yet may be unable to take work.
        let is_agreed = is_willing && receivers.iter().all(|shard| table.announced(*shard).is_some());
        if moves.is_empty() && is_agreed && now >= self.balanced_at + BALANCE_INTERVAL {
            self.balanced_at = now;
            let is_calm = |bundle: &Bundle| {
                let mut groups = bundle.groups.iter();
                groups.all(|id| shard.locks.is_calm(id) && !awaits_timeout(shard, id))
            };
            let is_in_use = |bundle: &Bundle| traffic.is_recent(now, &bundle.topics) && is_calm(bundle);
            moves = self.balance(now, &table, (&receivers, own), is_in_use);
            if moves.is_empty() {
                moves = rules::follow_topics(&table, &receivers, own);
            }
            moves.retain(|one| is_calm(&one.bundle));
        }
        moves
    }

    fn balance(
        &mut self,
        now: Instant,
        table: &Table,
        (receivers, own): (&Live, u16),
        is_in_use: impl Fn(&Bundle) -> bool,
    ) -> Vec<Move> {
        if (self.planned.0, &self.planned.1) != (table.version, receivers) {
            self.planned = (table.version, receivers.clone(), load::balance(table, receivers));
        }
        let planned = &self.planned.2;
        let known = std::mem::replace(&mut self.known, receivers.clone());
        self.newcomers
            .extend(receivers.difference(&known).map(|shard| (*shard, now)));
        self.newcomers.retain(|shard, since| {
            let may_get_more = !table.transfers.is_empty() || planned.iter().any(|one| one.to == *shard);
            now < *since + if may_get_more { FILL_TIME_MAX } else { FILL_DELAY }
        });
        let is_uneven = planned.iter().any(|one| one.from == own);
        self.uneven_since = is_uneven.then(|| self.uneven_since.unwrap_or(now));
        if now >= self.patience_since + 4 * self.patience {
            (self.patience, self.patience_since) = (PATIENCE_MIN.max(self.patience / 2), now);
        }
        let Some(since) = self.uneven_since else {
            return Vec::new();
        };
        let is_lasting = now >= since + self.patience;
        let is_new = |shard: u16| {
            self.newcomers
                .get(&shard)
                .is_some_and(|since| now >= *since + FILL_DELAY)
        };
        let mut moves = load::try_first(table, planned, own, is_in_use);
        moves.retain(|one| is_lasting || is_new(one.to));
        // A trial is no round: the rest follows as soon as it has succeeded.
        let is_trial = |one: &Move| table.is_reached(own) && !table.is_reached(one.to);
        if is_lasting && !moves.iter().all(is_trial) {
            self.uneven_since = None;
            (self.patience, self.patience_since) = (PATIENCE_MAX.min(2 * self.patience), now);
        }
        moves
    }
}

/// Returns whether a group waits for the end of a silent member's session. A move would begin it again.
fn awaits_timeout(shard: &Shard<impl Host>, group: &str) -> bool {
    shard.host.with(|core| {
        let now = core.group_clock.now(core.now);
        core.node().groups().awaits_member(now, group)
    })
}

/// Carries moves out. Share groups go last, since their members must finish their records first.
pub(super) async fn carry_out(shard: &Shard<impl Host>, tenure: &Tenure, mut moves: Vec<Move>) {
    moves.retain(|one| one.bundle.items().all(|item| tenure.has(item)));
    let has_share_group = |one: &Move| {
        shard.read(|node| {
            one.bundle
                .groups
                .iter()
                .any(|id| node.shares().groups().contains_key(id))
        })
    };
    let (shared, plain): (Vec<_>, Vec<_>) = moves.into_iter().partition(has_share_group);
    for moves in [plain, shared].into_iter().filter(|moves| !moves.is_empty()) {
        let mut all = Bundle::default();
        moves.iter().for_each(|one| all.add(&one.bundle));
        moves::await_acknowledgements(shard, &all.groups).await;
        for (to, mut bundle) in rules::by_receiver(moves) {
            // An earlier departure may have taken a part of it along.
            bundle.retain(|item| tenure.has(item));
            if !bundle.is_empty() {
                moves::depart(shard, tenure, to, bundle).await;
            }
        }
    }
}
