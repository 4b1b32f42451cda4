//! Applies client quotas to requests, as Kafka does (KIP-219): the response of a client that has used too much leaves at once
//! with `throttle_time_ms`, and its connection is not read for that long.
//!
//! | quota | charged | longest delay |
//! |---|---|---|
//! | `producer_byte_rate` | a Produce request, on arrival | the debt |
//! | `consumer_byte_rate` | the records of a Fetch; in debt it gets none | [`QUOTA_SHORT_DELAY_MS_MAX`] |
//! | `request_percentage` | the time of the handler, and of reading for a Fetch | the same |
//! | `controller_mutation_rate` | partitions that are created or deleted | the debt |

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use anabranch_core::limits::{QUOTA_DEBT_MS_MAX, QUOTA_SHORT_DELAY_MS_MAX};
use anabranch_core::security::{Buckets, ClientQuota, QuotaKind, Quotas};
use anabranch_wire::msg::*;
use anabranch_wire::prim::Message;

use crate::net::connection::Peer;
use crate::security::Principal;

/// The quotas in force, readable without the broker's lock.
pub(crate) struct Throttle {
    /// Whether there is any quota, so that a broker without pays one load for each request.
    is_on: AtomicBool,
    current: RwLock<Arc<Quotas>>,
    usage: Arc<Usage>,
}

#[derive(Debug)]
struct Usage {
    /// Locked after the broker's lock, or alone.
    buckets: Mutex<Buckets>,
    since: Instant,
    /// Delays so far, by [`QuotaKind`].
    delays: [AtomicU64; 4],
}

impl Throttle {
    pub(crate) fn new(quotas: &Arc<Quotas>) -> Self {
        Self {
            is_on: AtomicBool::new(!quotas.all().is_empty()),
            current: RwLock::new(Arc::clone(quotas)),
            usage: Arc::new(Usage {
                buckets: Mutex::default(),
                since: Instant::now(),
                delays: Default::default(),
            }),
        }
    }

    /// Puts changed quotas in force. Call it under the lock that changed them.
    pub(crate) fn publish(&self, quotas: &Arc<Quotas>) {
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::clone(quotas);
        self.is_on.store(!quotas.all().is_empty(), Ordering::Release);
    }

    /// Returns the meter for a request, and keeps it for the next one of the connection; `None` if there are no quotas.
    pub(crate) fn meter(&self, peer: &mut Peer, client_id: &str) -> Option<Arc<Meter>> {
        if !self.is_on.load(Ordering::Acquire) {
            return None;
        }
        let quotas = self.current.read().unwrap_or_else(PoisonError::into_inner);
        let is_current = |meter: &Arc<Meter>| {
            std::ptr::eq(meter.source.as_ptr(), Arc::as_ptr(&quotas)) && meter.client_id == client_id
        };
        if !peer.meter.as_ref().is_some_and(is_current) {
            peer.meter = Some(Arc::new(self.meter_in(&quotas, &peer.principal, client_id)));
        }
        peer.meter.clone()
    }

    /// Returns the meter for a request that has no Kafka connection.
    pub(crate) fn meter_for(&self, principal: &Principal, client_id: &str) -> Meter {
        let quotas = self.current.read().unwrap_or_else(PoisonError::into_inner);
        self.meter_in(&quotas, principal, client_id)
    }

    fn meter_in(&self, quotas: &Arc<Quotas>, principal: &Principal, client_id: &str) -> Meter {
        let find = |kind| ClientQuota::find(quotas, kind, principal.name(), client_id);
        Meter {
            source: Arc::downgrade(quotas),
            client_id: client_id.to_owned(),
            quotas: QuotaKind::ALL.map(find),
            usage: Arc::clone(&self.usage),
        }
    }

    /// Returns how often a quota of this kind has delayed a client.
    pub(crate) fn delays(&self, kind: QuotaKind) -> u64 {
        self.usage.delays[kind as usize].load(Ordering::Relaxed)
    }
}

/// The quotas of one client.
#[derive(Debug)]
pub(crate) struct Meter {
    /// Weak, so that an idle connection keeps no old quotas in memory.
    source: std::sync::Weak<Quotas>,
    client_id: String,
    quotas: [Option<ClientQuota>; 4],
    usage: Arc<Usage>,
}

impl Meter {
    /// Charges `amount`, and returns the milliseconds of the rate that are left; `None` without such a quota.
    fn left_ms(&self, kind: QuotaKind, amount: f64) -> Option<f64> {
        let quota = self.quotas[kind as usize].as_ref()?;
        let now_ms = u64::try_from(self.usage.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut buckets = self.usage.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        Some(buckets.charge(now_ms, quota, amount))
    }

    /// Charges bytes or partitions without delaying the client.
    pub(crate) fn charge(&self, kind: QuotaKind, amount: usize) {
        self.left_ms(kind, amount as f64);
    }

    /// Charges the time since `begun` to `request_percentage`. The next request is delayed for it.
    pub(crate) fn charge_time(&self, begun: Instant) {
        self.left_ms(QuotaKind::RequestTime, begun.elapsed().as_secs_f64() * 100.0);
    }

    /// Charges bytes or partitions, and returns how long the client must wait.
    pub(crate) fn delay(&self, kind: QuotaKind, amount: usize) -> Duration {
        let debt_ms = self
            .left_ms(kind, amount as f64)
            .map_or(0, |left_ms| (-left_ms).ceil() as u64);
        if debt_ms > 0 {
            self.usage.delays[kind as usize].fetch_add(1, Ordering::Relaxed);
        }
        Duration::from_millis(match kind {
            QuotaKind::ConsumerBytes | QuotaKind::RequestTime => debt_ms.min(QUOTA_SHORT_DELAY_MS_MAX),
            QuotaKind::ProducerBytes | QuotaKind::Mutations => debt_ms.min(QUOTA_DEBT_MS_MAX),
        })
    }

    /// Returns how many bytes of records a Fetch may get now: as many as one delay pays for, or 0 in debt.
    pub(crate) fn fetch_bytes_max(&self) -> usize {
        let kind = QuotaKind::ConsumerBytes;
        match self.left_ms(kind, 0.0).zip(self.quotas[kind as usize].as_ref()) {
            None => usize::MAX,
            Some((left_ms, _)) if left_ms < 0.0 => 0,
            Some((left_ms, quota)) => {
                ((left_ms + QUOTA_SHORT_DELAY_MS_MAX as f64) * quota.rate.value() / 1_000.0).ceil() as usize
            }
        }
    }
}

/// A response that the broker sends.
pub(crate) trait Response: Message + Clone + 'static {
    /// Sets `throttle_time_ms`, if the API has it.
    fn set_throttle_time(&mut self, _ms: i32) {}
}

impl Response for DescribeQuorumResponse {}
impl Response for SaslHandshakeResponse {}
impl Response for SaslAuthenticateResponse {}

macro_rules! have_throttle_time {
    ($($response:ident)*) => {$(
        impl Response for $response {
            fn set_throttle_time(&mut self, ms: i32) {
                self.throttle_time_ms = ms;
            }
        }
    )*};
}

have_throttle_time! {
    ProduceResponse FetchResponse ListOffsetsResponse MetadataResponse OffsetCommitResponse OffsetFetchResponse
    OffsetDeleteResponse FindCoordinatorResponse JoinGroupResponse HeartbeatResponse LeaveGroupResponse SyncGroupResponse
    DescribeGroupsResponse ListGroupsResponse DeleteGroupsResponse ConsumerGroupHeartbeatResponse
    ConsumerGroupDescribeResponse ApiVersionsResponse CreateTopicsResponse DeleteTopicsResponse CreatePartitionsResponse
    DeleteRecordsResponse InitProducerIdResponse DescribeProducersResponse OffsetForLeaderEpochResponse
    DescribeConfigsResponse AlterConfigsResponse IncrementalAlterConfigsResponse ListConfigResourcesResponse
    DescribeLogDirsResponse AlterReplicaLogDirsResponse DescribeClusterResponse DescribeTopicPartitionsResponse
    AlterPartitionReassignmentsResponse ListPartitionReassignmentsResponse ElectLeadersResponse DescribeAclsResponse
    CreateAclsResponse DeleteAclsResponse DescribeClientQuotasResponse AlterClientQuotasResponse
    DescribeUserScramCredentialsResponse AlterUserScramCredentialsResponse ListTransactionsResponse
    DescribeTransactionsResponse AddPartitionsToTxnResponse AddOffsetsToTxnResponse TxnOffsetCommitResponse EndTxnResponse
    ShareGroupHeartbeatResponse ShareGroupDescribeResponse ShareFetchResponse ShareAcknowledgeResponse
    DescribeShareGroupOffsetsResponse AlterShareGroupOffsetsResponse DeleteShareGroupOffsetsResponse
    StreamsGroupHeartbeatResponse StreamsGroupDescribeResponse StreamsGroupTopologyDescriptionUpdateResponse
}
