//! Finds out whether the broker, and not its members, limits a group.

use anabranch_core::group::elastic::Limiter;
use anabranch_core::ids::LogId;

use super::Broker;
use super::progress::Progress;

/// What keeps the broker from delivering faster. More members do not help then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Bottleneck {
    KafkaQuota,
    ReadRate,
    Cpu,
    Cache,
    RateLimit,
    Quota,
}

impl Bottleneck {
    /// Returns its name in metrics and JSON.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::KafkaQuota => "kafka-quota",
            Self::ReadRate => "read-rate",
            Self::Cpu => "cpu",
            Self::Cache => "cache",
            Self::RateLimit => "rate-limit",
            Self::Quota => "quota",
        }
    }
}

/// The lag of a group in one partition.
pub(crate) struct PartitionLag {
    pub(crate) log: Option<LogId>,
    pub(crate) records: u64,
    pub(crate) is_split: bool,
}

impl From<Progress<'_>> for PartitionLag {
    fn from(progress: Progress<'_>) -> Self {
        Self {
            log: progress.log,
            records: progress.lag(),
            is_split: progress.split.is_some(),
        }
    }
}

impl Broker {
    /// Returns what holds up a quarter or more of a group's lag. A member may work through one partition at a time, so
    /// not all of them need have waited.
    /// `limiter` is what the coordinator has seen hold the group back.
    pub(crate) fn bottleneck(
        &self,
        limiter: Option<Limiter>,
        lags: impl IntoIterator<Item = PartitionLag>,
    ) -> Option<Bottleneck> {
        let of_scans = self.scan_pool.is_saturated().then(|| {
            if self.scans.is_too_small() {
                Bottleneck::Cache
            } else {
                Bottleneck::Cpu
            }
        });
        let mut total = 0_u64;
        let mut held_up = 0_u64;
        let mut largest = None;
        for lag in lags.into_iter().filter(|lag| lag.records > 0) {
            total = total.saturating_add(lag.records);
            let of_source = lag.log.and_then(|log| self.backend.bottleneck(log));
            if let Some(cause) = of_source.or(of_scans.filter(|_| lag.is_split)) {
                held_up = held_up.saturating_add(lag.records);
                largest = largest.max(Some((lag.records, cause)));
            }
        }
        let of_reads = largest.filter(|_| held_up >= total / 4).map(|(_, cause)| cause);
        match limiter.filter(|_| total > 0) {
            Some(Limiter::Rate) => Some(Bottleneck::RateLimit),
            Some(Limiter::Quota) => of_reads.or(Some(Bottleneck::Quota)),
            _ => of_reads,
        }
    }
}
