//! *It settles*: what the elastic twin's members still see once the off twin's incident is long over.

use super::{handover_s, healthy_wait_s, moves};
use crate::twins::application::Application;
use crate::twins::history::History;
use crate::twins::input::{Record, arrived_by};
use crate::twins::time::{Micros, micros, seconds};

/// How long after the off twin has caught up the elastic twin must be at rest.
const GRACE: Micros = 120_000_000;

/// What has happened from `from_s` on, apart from the last merge of each partition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::twins) struct Settling {
    from_s: f64,
    revocations: usize,
    /// The longest of the waits that are not healthy.
    long_wait_s: Option<f64>,
    /// The revocations that belong to those merges.
    pub(in crate::twins) exempt: usize,
}

/// Returns when the incidents have drained, the members no longer change, and all further waits are healthy.
fn caught_up(application: &Application, records: &[Record], off: &History) -> Micros {
    let healthy = micros(healthy_wait_s(application));
    let incidents = application.incidents.iter();
    let drains = incidents.map(|it| off.drained(arrived_by(records, it.to_s)).max(micros(it.to_s)));
    let late_starts = records.iter().enumerate().filter_map(|(id, record)| {
        let began = off.processing(id).began;
        (began - record.arrival > healthy).then_some(began)
    });
    let last_change = off.membership_changes.last().copied();
    drains.chain(late_starts).chain(last_change).max().unwrap_or(0)
}

impl Settling {
    /// Returns `None` if the elastic twin's run has ended before it had to be at rest.
    pub(super) fn of(
        application: &Application,
        records: &[Record],
        off: &History,
        elastic: &History,
    ) -> Option<Self> {
        let from = caught_up(application, records, off) + GRACE;
        if elastic.ended <= from {
            return None;
        }
        let merge_time = micros(2.0 * handover_s(application, off));
        let merges = Vec::from_iter(elastic.merges().filter(|at| *at + merge_time >= from));
        let first_merge = merges.iter().min();
        let moves = moves::by_member(elastic).into_values().flatten();
        let late = Vec::from_iter(moves.filter(|at| *at >= from));
        let is_merge = |at: Micros| merges.iter().any(|merge| (at - merge).abs() <= merge_time);
        let exempt = late.iter().filter(|at| is_merge(**at)).count();
        let healthy = micros(healthy_wait_s(application));
        let long_waits = records.iter().enumerate().filter_map(|(id, record)| {
            let began = elastic.processing(id).began;
            // A busy member needs long to make up for the pause of a merge.
            let follows_merge = first_merge.is_some_and(|at| began >= at - merge_time);
            let allowed = if follows_merge {
                healthy + merge_time
            } else {
                healthy
            };
            let wait_s = elastic.wait_s(id, record);
            (began >= from && wait_s > seconds(allowed)).then_some(wait_s)
        });
        Some(Self {
            from_s: seconds(from),
            revocations: late.len() - exempt,
            long_wait_s: long_waits.reduce(f64::max),
            exempt,
        })
    }

    /// Returns whether there is no move, and all waits are healthy too.
    pub(in crate::twins) fn is_at_rest(self) -> bool {
        self.revocations == 0 && self.long_wait_s.is_none()
    }

    pub(super) fn violation(self) -> Option<String> {
        (self.revocations > 0).then(|| {
            format!(
                "from {:.0} s on there are {} revocations",
                self.from_s, self.revocations
            )
        })
    }
}
