//! What a node knows of Kafka's logs: bounds that are late, and batches that may not be in memory.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::ObservedBounds;
use anabranch_engine::slices::{Source, SourceError};
use anabranch_store::ReadError;
use bytes::Bytes;

use super::kafka::Kafka;
use crate::message::Tp;
use crate::rng::Rng;

/// The bytes per offset that are assumed.
const OFFSET_BYTES: u64 = 100;

#[derive(Debug)]
struct Known {
    tp: Tp,
    bounds: ObservedBounds,
    /// The batches in memory, each by the offset that follows it.
    batches: BTreeSet<Offset>,
}

#[derive(Debug)]
pub(in crate::broker) struct Cache {
    pub(super) kafka: Rc<RefCell<Kafka>>,
    /// The logs whose leaders have reported.
    logs: BTreeMap<LogId, Known>,
    /// Where reads have missed.
    demands: RefCell<BTreeSet<(LogId, Offset)>>,
}

impl Cache {
    pub(super) fn new(kafka: Rc<RefCell<Kafka>>) -> Self {
        Self {
            kafka,
            logs: BTreeMap::new(),
            demands: RefCell::default(),
        }
    }

    pub(super) fn bounds(&self, log: LogId) -> Option<ObservedBounds> {
        self.logs.get(&log).map(|known| known.bounds)
    }

    /// Takes a leader's report, and returns the latest bounds.
    pub(super) fn merge(&mut self, log: LogId, tp: Tp, bounds: ObservedBounds) -> ObservedBounds {
        let batches = BTreeSet::new();
        let known = self.logs.entry(log).or_insert(Known { tp, bounds, batches });
        known.bounds = known.bounds.merged(bounds);
        known.bounds
    }

    pub(super) fn has_demands(&self) -> bool {
        !self.demands.borrow().is_empty()
    }

    /// Loads some batches where reads have missed, as far as the logs have leaders. Returns those logs.
    pub(super) fn fill(&mut self, rng: &mut Rng, now_ms: u64) -> Vec<LogId> {
        let (kafka, mut filled) = (self.kafka.borrow(), Vec::new());
        self.demands.get_mut().retain(|(log, from)| {
            let Some(known) = self.logs.get_mut(log) else {
                return false;
            };
            let Some(bounds) = kafka.report(known.tp, now_ms) else {
                return true;
            };
            if *from >= bounds.start {
                let loaded = kafka.batches(known.tp, *from).iter().take(1 + rng.index(60));
                known.batches.extend(loaded.map(|(end, _)| *end));
            }
            filled.push(*log);
            false
        });
        filled
    }

    pub(super) fn evict(&mut self) {
        self.logs.values_mut().for_each(|known| known.batches.clear());
    }

    /// Returns the source of a Fetch, or with `may_wait` that of a count or a recall.
    pub(in crate::broker) fn reader(&self, may_wait: bool) -> Reader<'_> {
        Reader {
            cache: self,
            may_wait,
        }
    }
}

/// The cache as a [`Source`]. A read that may wait takes no time.
pub(in crate::broker) struct Reader<'a> {
    cache: &'a Cache,
    may_wait: bool,
}

impl Source for Reader<'_> {
    fn read(
        &self,
        log: LogId,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, SourceError> {
        if from >= upto {
            return Ok(Vec::new());
        }
        let failed = |why: &str| {
            SourceError::Read(ReadError::Io {
                file: log.to_string().into(),
                source: std::io::Error::other(format!("the record at offset {from} in Kafka {why}")),
            })
        };
        let known = self.cache.logs.get(&log).ok_or_else(|| match self.may_wait {
            true => failed("did not arrive in time"),
            false => SourceError::NeedsDisk,
        })?;
        let kafka = self.cache.kafka.borrow();
        let is_loaded = self.may_wait && from >= kafka.bounds(known.tp).start;
        let (mut read, mut bytes) = (Vec::new(), 0);
        for (end, batch) in kafka.batches(known.tp, from) {
            bytes += batch.len();
            if *end > upto || (bytes > bytes_max && !read.is_empty()) {
                break;
            }
            match (is_loaded || known.batches.contains(end), self.may_wait) {
                (true, _) => read.push(batch.clone()),
                (false, _) if !read.is_empty() => break,
                (false, true) => return Err(failed("was deleted")),
                (false, false) => {
                    self.cache.demands.borrow_mut().insert((log, from));
                    return Err(SourceError::NeedsDisk);
                }
            }
        }
        Ok(read)
    }

    fn bytes_between(&self, _log: LogId, from: Offset, upto: Offset) -> u64 {
        u64::try_from(upto - from).unwrap_or(0) * OFFSET_BYTES
    }

    fn may_wait(&self) -> bool {
        self.may_wait
    }
}
