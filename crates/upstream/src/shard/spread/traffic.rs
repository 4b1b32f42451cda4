//! Measures the traffic of an owner's topics, for their entries in the table.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::directory::load::class_of;
use crate::directory::table::Names;

const PERIOD: Duration = Duration::from_secs(5);

/// A topic's class is that of the last period, and at least the median of so many. So a burst is over at once, and a short
/// lull does not count.
const PERIODS: usize = 13;

/// An entry is corrected if it is wrong by so many classes.
const CLASS_TOLERANCE: u8 = 2;

struct History {
    /// Bytes in the present period; `None` without a request.
    bytes: Option<u64>,
    /// The classes of the last periods, the latest last.
    classes: VecDeque<u8>,
    used_at: Option<Instant>,
    class: u8,
}

pub(super) struct Traffic {
    period_since: Instant,
    topics: BTreeMap<String, History>,
}

impl Traffic {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            period_since: now,
            topics: BTreeMap::new(),
        }
    }

    /// Takes the shard's topics with the classes of their entries, and the bytes since the last call.
    pub(super) fn add<'a>(
        &mut self,
        now: Instant,
        own: impl Iterator<Item = (&'a String, u8)>,
        bytes: &BTreeMap<String, u64>,
    ) {
        let (mut before, elapsed) = (std::mem::take(&mut self.topics), now - self.period_since);
        for (name, class) in own {
            let (name, mut history) = before.remove_entry(name).unwrap_or_else(|| {
                let history = History {
                    bytes: None,
                    classes: [class; PERIODS].into(),
                    used_at: None,
                    class,
                };
                (name.clone(), history)
            });
            if let Some(bytes) = bytes.get(&name) {
                *history.bytes.get_or_insert(0) += bytes;
                (history.used_at, history.class) = (Some(now), history.class.max(1));
            }
            if elapsed >= PERIOD {
                history.end_period(now, elapsed);
            }
            self.topics.insert(name, history);
        }
        if elapsed >= PERIOD {
            self.period_since = now;
        }
    }

    /// Returns the class that a topic's entry is to have.
    pub(super) fn class(&self, topic: &str) -> Option<u8> {
        Some(self.topics.get(topic)?.class)
    }

    /// Returns whether a client has just used one of these topics.
    pub(super) fn is_recent(&self, now: Instant, topics: &Names) -> bool {
        let used_at = |name| self.topics.get(name)?.used_at;
        topics.iter().filter_map(used_at).any(|at| now < at + 2 * PERIOD)
    }
}

impl History {
    fn end_period(&mut self, now: Instant, elapsed: Duration) {
        let rate = |bytes: u64| bytes.saturating_mul(1_000) / elapsed.as_millis() as u64;
        // A consumer of an idle topic may wait for longer than a period in each Fetch.
        let has_clients = self.used_at.is_some_and(|at| now < at + 3 * PERIOD);
        let latest = self
            .bytes
            .take()
            .map_or(has_clients.into(), |bytes| class_of(rate(bytes)));
        self.classes.pop_front();
        self.classes.push_back(latest);
        let mut sorted = Vec::from(self.classes.clone());
        sorted.sort_unstable();
        let class = latest.max(sorted[PERIODS / 2]);
        if class.abs_diff(self.class) >= CLASS_TOLERANCE || class.min(self.class) <= 3 {
            self.class = class;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::load::rate_of;

    /// Returns a topic's rate in the table after each period, in KB/s.
    fn measure(rates: &[Option<u64>]) -> Vec<u64> {
        let (mut now, name) = (crate::kafka::Runtime::default().now(), "t".to_owned());
        let mut traffic = Traffic::new(now);
        Vec::from_iter(rates.iter().map(|rate| {
            now += PERIOD;
            let bytes = rate
                .map(|rate| (name.clone(), 5_000 * rate))
                .into_iter()
                .collect();
            traffic.add(now, [(&name, 0)].into_iter(), &bytes);
            rate_of(traffic.class(&name).unwrap()) / 1_000
        }))
    }

    #[test]
    fn a_burst_counts_only_while_it_lasts_and_neither_noise_nor_a_short_lull_counts() {
        assert_eq!(measure(&[Some(9_000), Some(9_000), Some(0)]), [8_388, 8_388, 0]);
        let rates = [
            [Some(1_000); 13].as_slice(),
            &[Some(950), Some(1_060)],
            &[None; 7],
        ]
        .concat();
        let measured = measure(&rates);
        assert_eq!((&measured[..20], measured[21]), (&[983; 20][..], 0));
    }
}
