//! Ends the suspensions whose time is over. The time is stored with each, so it outlasts restarts and changes of node.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::node::Requested;
use tokio::time::sleep;

use crate::admin::custody::store_with;
use crate::admin::routes::{Rejection, bad_request};
use crate::broker::Broker;
use crate::support::clock::wall_ms;

const INTERVAL: Duration = Duration::from_millis(500);

/// The wait after settings could not be stored.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A node that does not have a group leaves it to the one that has for so long, in milliseconds.
const ELSEWHERE_MS: i64 = 10_000;

/// The shortest and the longest time of a suspension, in milliseconds.
const TIME_MS: std::ops::RangeInclusive<u64> = 1_000..=366 * 24 * 3_600_000;

/// Returns the wall clock at which a suspension of `for_ms` from now ends.
pub(super) fn end_after(for_ms: Option<u64>) -> Result<Option<i64>, Rejection> {
    if let Some(for_ms) = for_ms.filter(|for_ms| !TIME_MS.contains(for_ms)) {
        let text = format!("a suspension cannot last {for_ms} ms; give a time from 1 s to 366 days, or none");
        return Err(bad_request(&text).into());
    }
    Ok(for_ms.map(|for_ms| wall_ms().saturating_add_unsigned(for_ms)))
}

pub(crate) async fn run(broker: Arc<Broker>) {
    loop {
        sleep(INTERVAL).await;
        let now_ms = wall_ms();
        let due = broker.with(|core| {
            let groups = core.node().groups();
            let wait_ms = |id: &str| {
                if groups.groups().contains_key(id) {
                    0
                } else {
                    ELSEWHERE_MS
                }
            };
            let due = groups
                .suspension_ends()
                .filter(|(id, until_ms)| *until_ms <= now_ms - wait_ms(id));
            Vec::from_iter(due.map(|(id, _)| id.to_owned()))
        });
        let mut has_failed = false;
        for group in due {
            let ended = store_with(&broker, Requested::Nothing, |node| {
                node.end_suspensions(&group, now_ms)
            });
            if ended.await.is_err() {
                tracing::warn!(
                    group,
                    "its suspension is over, but that cannot be stored; trying again"
                );
                has_failed = true;
            }
        }
        if has_failed {
            sleep(RETRY_INTERVAL).await;
        }
    }
}
