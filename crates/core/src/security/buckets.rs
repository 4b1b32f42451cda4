//! What clients have used of their quotas: one token bucket for each set of clients that share a quota.
//!
//! A bucket counts in the quota's unit times seconds. It holds [`QUOTA_BURST_MS`] of its rate, and may owe
//! [`QUOTA_DEBT_MS_MAX`] of it: use is charged when it has happened, and the client waits until the debt is paid.

use std::collections::BTreeMap;

use super::quotas::{EntityName, QuotaKind, QuotaRate, Quotas};
use crate::limits::{QUOTA_BUCKETS_MAX, QUOTA_BURST_MS, QUOTA_DEBT_MS_MAX, QUOTA_NAME_BYTES_MAX, reached};

/// How often full buckets are dropped, in milliseconds.
const SWEEP_MS: u64 = 1_000;

/// The kind, and the user and client id unless all share the bucket.
type Key = (QuotaKind, Option<String>, Option<String>);

/// The quota that applies to a client, and its bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientQuota {
    key: Key,
    /// The rate at which the bucket fills.
    pub rate: QuotaRate,
}

impl ClientQuota {
    /// Returns `None` if no quota of this kind applies. `user` is a principal without `User:`.
    pub fn find(quotas: &Quotas, kind: QuotaKind, user: &str, client_id: &str) -> Option<Self> {
        let (entity, rate) = quotas.of_client(kind, user, client_id)?;
        let part = |part: &EntityName, name: &str| {
            let name = &name[..name.floor_char_boundary(QUOTA_NAME_BYTES_MAX)];
            (*part != EntityName::Absent).then(|| name.to_owned())
        };
        let key = (kind, part(&entity.user, user), part(&entity.client_id, client_id));
        Some(Self { key, rate })
    }
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    at_ms: u64,
    /// From then on it does not differ from a new bucket.
    full_ms: u64,
}

/// The buckets that are not full. Volatile.
#[derive(Debug, Default)]
pub struct Buckets {
    buckets: BTreeMap<Key, Bucket>,
    swept_ms: u64,
}

impl Buckets {
    /// Takes `amount` from a client's bucket. Returns what is left, in milliseconds of its rate; negative is a debt.
    pub fn charge(&mut self, now_ms: u64, quota: &ClientQuota, amount: f64) -> f64 {
        if now_ms >= self.swept_ms.saturating_add(SWEEP_MS) {
            self.buckets.retain(|_, bucket| bucket.full_ms > now_ms);
            self.swept_ms = now_ms;
        }
        // Bounded, so that no product or quotient below is infinite.
        let per_ms = quota.rate.value().clamp(1e-9, 1e19) / 1_000.0;
        let full = per_ms * QUOTA_BURST_MS as f64;
        let is_crowded = self.buckets.len() >= QUOTA_BUCKETS_MAX;
        let bucket = match self.buckets.get_mut(&quota.key) {
            Some(bucket) => bucket,
            None => {
                let (kind, user, client_id) = quota.key.clone();
                // Clients choose their ids, but not their users.
                let key = (
                    kind,
                    user,
                    client_id.filter(|_| !reached::QUOTA_BUCKETS_MAX.when(is_crowded)),
                );
                self.buckets.entry(key).or_insert(Bucket {
                    tokens: full,
                    at_ms: now_ms,
                    full_ms: now_ms,
                })
            }
        };
        let earned = per_ms * now_ms.saturating_sub(bucket.at_ms) as f64;
        let (left, lowest) = (
            (bucket.tokens + earned).min(full) - amount,
            -per_ms * QUOTA_DEBT_MS_MAX as f64,
        );
        reached::QUOTA_DEBT_MS_MAX.when(left < lowest);
        bucket.tokens = left.max(lowest);
        bucket.at_ms = bucket.at_ms.max(now_ms);
        bucket.full_ms = bucket
            .at_ms
            .saturating_add(((full - bucket.tokens) / per_ms).ceil() as u64);
        bucket.tokens / per_ms
    }
}
