//! The broker's one lock.

use super::row::{Family, Spread, Value, rows};
use crate::broker::Broker;
use crate::broker::timed_lock::{BUCKETS_US, Times};
use crate::metrics::Counter;

rows! {
    WAIT: Histogram "anabranch_lock_wait_seconds" [] "Time that a request, a commit or a background task waited for the lock on the broker's state";
    HOLD: Histogram "anabranch_lock_hold_seconds" [] "Time that the lock was held. The rate of the sum is the fraction of time in which it is taken; near 1, more cores do not help";
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let (waits, holds) = broker.lock_times();
    vec![WAIT.alone(spread(waits)), HOLD.alone(spread(holds))]
}

fn spread(times: &Times) -> Value {
    let bounds = BUCKETS_US
        .iter()
        .map(|us| *us as f64 / 1e6)
        .chain([f64::INFINITY]);
    Value::Spread(Spread {
        sum_s: times.sum_ns.get() as f64 / 1e9,
        buckets: bounds.zip(times.buckets.iter().map(Counter::get)).collect(),
    })
}
