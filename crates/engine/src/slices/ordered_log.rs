//! A log under one ordering key. The scan cache and the spill keep each apart, as if it were another log.

use anabranch_core::ids::LogId;
use anabranch_core::ordering::OrderingKey;
use anabranch_core::sieve::Sieve;
use siphasher::sip128::SipHasher;

/// Names an [`OrderedLog`]. Those of one log sort together, and the one without an ordering key is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScanId {
    pub(super) log: LogId,
    /// A 128-bit hash of the ordering key's text, or zeros.
    fingerprint: (u64, u64),
}

/// A log, and the ordering key that its batches are opened with.
#[derive(Clone, Copy, Debug)]
pub(super) struct OrderedLog<'a> {
    pub(super) id: ScanId,
    pub(super) key: Option<&'a OrderingKey>,
}

impl<'a> OrderedLog<'a> {
    pub(super) fn new(log: LogId, key: Option<&'a OrderingKey>) -> Self {
        let fingerprint = key.map_or((0, 0), |key| {
            SipHasher::new().hash(key.as_str().as_bytes()).as_u64()
        });
        Self {
            id: ScanId { log, fingerprint },
            key,
        }
    }

    /// Returns the log as the reader of a slice needs it.
    pub(super) fn of_slice(log: LogId, sieve: &'a Sieve) -> Self {
        Self::new(log, sieve.scheme().ordering_key())
    }
}
