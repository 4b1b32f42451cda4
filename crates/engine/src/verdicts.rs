//! Turns the coordinator's verdicts on a Fetch into a look at its logs. Nothing here limits a response.

use anabranch_core::group::elastic::{FetchAttempt, FetchVerdict, Screening};
use anabranch_core::group::{Caller, Effects, PartitionRequest};
use anabranch_core::ids::Now;
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;

use crate::fetch::idle_slices::IdleSlices;
use crate::fetch::{Fetch, Look, Seen};
use crate::journal::Appender;
use crate::outside_reader::see_log_from;
use crate::slice_fetch::{Part, see_slice};
use crate::{Engine, Outcome};

/// A Fetch after the coordinator has seen it.
#[derive(Debug)]
pub struct ScreenedFetch {
    /// What each partition may get.
    pub look: Look,
    /// `None` unless the request has changed a group.
    pub outcome: Option<Outcome>,
    /// When time alone may change the look, in real, monotonic milliseconds.
    pub retry_ms: Option<u64>,
}

impl<J: Appender> Engine<J> {
    /// Looks at all partitions of a client's Fetch, after the coordinator has seen it: see
    /// [`Coordinator::fetch_verdicts`]. `waits` is when the request has arrived and until when it waits, the same at
    /// each look. The time of groups, `now`, may differ from the real one. The `idle` slices stay as they were.
    ///
    /// [`Coordinator::fetch_verdicts`]: anabranch_core::group::Coordinator::fetch_verdicts
    pub fn screen_fetch(
        &mut self,
        now: Now,
        real_ms: u64,
        caller: &Caller,
        fetch: &Fetch,
        waits: (u64, u64),
        idle: &IdleSlices<'_>,
    ) -> ScreenedFetch {
        let attempt = FetchAttempt {
            caller,
            partitions: &existing_partitions(&self.node, fetch, waits, idle),
            wants_large_responses: fetch.bytes_min > 1,
            real_ms,
        };
        let now = self.node.dated(now);
        let (groups, topics) = self.node.groups_mut();
        let (mut verdicts, effects) = groups.fetch_verdicts(now, &topics, attempt);
        let outcome = (effects != Effects::default()).then(|| self.settle(effects));
        let retry_ms = verdicts.iter().filter_map(|verdict| verdict.retry_ms).min();
        let mut served = verdicts
            .iter_mut()
            .filter(|verdict| verdict.screening == Screening::Serve)
            .peekable();
        let mut look = fetch.look_with(&self.node, idle, |index| {
            served.next_if(|verdict| verdict.index == index)?.slice.take()
        });
        for verdict in verdicts {
            apply(&self.node, &mut look[verdict.index], verdict);
        }
        ScreenedFetch {
            look,
            outcome,
            retry_ms,
        }
    }
}

/// Lists the partitions of a Fetch that exist and are not idle, each with its index in the request.
fn existing_partitions(
    node: &Node,
    fetch: &Fetch,
    (arrived_ms, until_ms): (u64, u64),
    idle: &IdleSlices<'_>,
) -> Vec<(usize, PartitionRequest)> {
    let wants = fetch.topics.iter().flat_map(|wanted| {
        let topic = node.find_topic(wanted.place.as_ref()).ok();
        wanted.partitions.iter().map(move |want| (topic, want))
    });
    let busy = wants.enumerate().filter(|(index, _)| idle.get(*index).is_none());
    let existing = busy.filter_map(|(index, (topic, want))| {
        let topic = topic.filter(|topic| (0..topic.partitions()).contains(&want.partition))?;
        let request = PartitionRequest {
            key: (topic.id, want.partition),
            offset: want.offset,
            arrived_ms,
            until_ms,
        };
        Some((index, request))
    });
    existing.collect()
}

fn apply(node: &Node, look: &mut Result<Seen, ErrorCode>, verdict: FetchVerdict) {
    let key = verdict.request.key;
    match (verdict.screening, &mut *look) {
        (Screening::WholeLog(from), _) => *look = see_log_from(node, key, from),
        (Screening::Reject, _) => *look = Err(ErrorCode::InvalidRequest),
        (_, Err(_)) | (Screening::Serve, _) => {}
        (Screening::Withhold { shows_end }, Ok(seen)) => {
            seen.part = Part::Nothing;
            seen.shows_end = shows_end;
        }
        (Screening::Redirect(to), Ok(seen)) => {
            if let Some(log) = node.log(seen.log) {
                *look = see_slice(node, log, key, to, verdict.slice);
            }
        }
    }
    if let Ok(seen) = look {
        seen.records_max = verdict.records_max;
        if verdict.is_counted && seen.part == Part::Whole {
            seen.part = Part::First(key);
        }
    }
}
