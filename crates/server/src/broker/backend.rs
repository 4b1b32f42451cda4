//! The seam between the broker and its back end. It is a trait, so that the back ends import the broker and its handlers,
//! and none of those imports a back end. Kafka requests are routed by the function that a back end gives to `Dispatch`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::cursor::Plain;
use anabranch_core::ids::{LogId, Lsn, Offset, TopicId};
use anabranch_core::node::{Node, SettingsDraft};
use anabranch_core::share::TimeTask;
use anabranch_engine::compaction::Work;
use anabranch_engine::fetch::{Fetch, Look, Reads, Source};
use anabranch_engine::produce::Appended;
use anabranch_engine::records::Records;
use anabranch_engine::rights::Denied;
use anabranch_engine::share::ShareFetch;
use anabranch_engine::slices;
use anabranch_store::{CleanUsage, Space, Usage};
use anabranch_wire::msg::ApiVersionsResponse;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use tokio::time::Instant;

use super::EngineHost;
use super::bottleneck::Bottleneck;
use super::cluster::{Addressed, Cluster, Custody, Requester};
use super::retention::RetentionLimits;
use crate::net::connection::Close;
use crate::net::session::RelayStep;
use crate::security::RelayedClient;
use crate::security::kafka_users::KafkaLogins;
use crate::support::BoxFuture;
use crate::support::durable::Failed;

/// The result of a call that may wait for the disk or for Kafka.
pub(crate) type Later<'a, T, E = String> = BoxFuture<'a, Result<T, E>>;

/// The offset and the timestamp of a record, if there is one.
pub(crate) type TimeLookup = Result<Option<(Offset, i64)>, anabranch_store::ReadError>;

/// Committed offsets in Kafka, by partition.
pub(crate) type KafkaOffsets = BTreeMap<(TopicId, i32), Offset>;

/// Keeps a broker's records and state. The methods with a default concern another cluster that has a say.
pub(crate) trait Backend: Send + Sync + 'static {
    /// Returns the names that are fixed at the start.
    fn identity(&self) -> Identity;

    /// Returns the records. Reading them may block.
    fn records(&self) -> Box<dyn Records + '_>;

    /// Reads for a Fetch, and returns whether batches are still being loaded. `None`: read again from [`Source::Disk`].
    fn read(&self, fetch: &Fetch, look: &Look, source: Source) -> Option<(Reads, bool)>;

    /// Finds the first record at or after a time; without a time, the first with the largest timestamp. May block.
    fn find_by_time(&self, log: LogId, time_ms: Option<i64>, offsets: Range<Offset>) -> TimeLookup;

    /// Checks and appends a batch for the HTTP API. The caller waits until it is durable.
    fn produce<'a>(&'a self, topic: &'a str, partition: i32, batch: Bytes) -> Later<'a, Appended, Refused>;

    /// Returns the records that can be read without blocking.
    fn records_in_memory(&self) -> Box<dyn slices::Source + '_>;

    /// Finds the first record at or after a time, for the start of a share group.
    fn offset_at(self: Arc<Self>, task: TimeTask) -> Later<'static, Option<Offset>>;

    /// Appends the dead letters of a source partition to their topic, and waits until they are durable.
    fn write_letters<'a>(&'a self, topic: &'a str, source_index: i32, batch: Bytes)
    -> Later<'a, (), Refused>;

    /// Waits until a scrape may show the state up to an entry. Returns `false` if the scrape must leave the state out.
    fn confirm_scrape(&self, after: Lsn) -> Later<'_, bool, Failed>;

    /// Returns the space for records, without waiting for the disk; `None` if it is not known.
    fn space(&self) -> Option<Space>;

    /// Returns the figures of the back end's own metrics.
    fn statistics(&self) -> Statistics;

    /// Returns the data format in use. Takes the engine's lock.
    fn data_format(&self) -> u32;

    /// Stores the newest data format, and then lets the engine use it.
    fn finalize(self: Arc<Self>) -> Later<'static, ()>;

    /// Returns the work that must precede the next step of a Fetch, which yields the partitions that get an error.
    /// The caller keeps `prepared_at` between the steps; it starts as `None`.
    fn prepare_fetch<'a>(
        &'a self,
        _fetch: &'a Fetch,
        _client: Option<&'a Arc<dyn RelayedClient>>,
        _prepared_at: &mut Option<u64>,
    ) -> Option<Later<'a, Option<Denied>, Close>> {
        None
    }

    /// Loads what a ShareFetch or ShareAcknowledge needs from another cluster.
    fn prepare_share_fetch<'a>(
        &'a self,
        _fetch: &'a mut ShareFetch,
        _client: Option<&'a Arc<dyn RelayedClient>>,
    ) -> Later<'a, (), Close> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the entry that the response to a Fetch waits for, whatever it has read.
    fn fetch_waits_for(&self, _fetch: &Fetch) -> Lsn {
        Lsn(0)
    }

    /// Returns what has recently kept the readers of a log waiting for another cluster.
    fn bottleneck(&self, _log: LogId) -> Option<Bottleneck> {
        None
    }

    /// Returns the retention of a topic in the cluster that stores it; `None` if the broker's own settings apply.
    fn retention(&self, _topic: TopicId) -> Option<RetentionLimits> {
        None
    }

    /// Watches the logs at whose end a Fetch waits.
    fn follow(&self, _fetch: &Fetch, _look: &Look, _until: Instant) {}

    /// Watches the logs on which a ShareFetch waits.
    fn follow_logs(&self, _logs: &[LogId], _until: Instant) {}

    /// Removes the marks of aborted batches, and returns their transactions. `None`: the engine knows them.
    fn take_aborted(&self, _batches: &mut [Bytes]) -> Option<Vec<(i64, Offset)>> {
        None
    }

    /// Removes the APIs, versions and features that are not served.
    fn restrict_apis(&self, _response: &mut ApiVersionsResponse) {}

    /// Returns the line for `/readyz` if the back end cannot serve clients.
    fn outage(&self) -> Option<&'static str> {
        None
    }

    /// Returns the rejection of an HTTP request that is not served.
    fn reject_http(&self, _request: &Request) -> Option<Response> {
        None
    }

    /// Serves an HTTP request about one topic or group: by `next`, or at the node that has it.
    fn route_http(
        self: Arc<Self>,
        _addressed: Addressed,
        request: Request,
        next: Next,
    ) -> BoxFuture<'static, Response> {
        Box::pin(next.run(request))
    }

    /// Sends a GET to every other node that has topics and groups. Returns each node's document, if it has sent one.
    fn ask_nodes(
        self: Arc<Self>,
        _requester: Requester,
        _uri: String,
    ) -> BoxFuture<'static, Vec<(i32, Option<Bytes>)>> {
        Box::pin(async { Vec::new() })
    }

    /// Returns whether another node serves a topic, and shows it in the overview and the metrics.
    fn is_elsewhere(&self, _topic: &str) -> bool {
        false
    }

    /// Takes the result of a Fetch. Returns the partitions that have gone to another node meanwhile, and get an error.
    fn fetched(&self, _fetch: &Fetch, _reads: &Reads) -> Option<Denied> {
        None
    }

    /// Takes the result of a ShareFetch.
    fn share_fetched(&self, _response: &anabranch_engine::share::Response) {}

    /// Returns whether a group may have members at another coordinator, which this broker does not see.
    fn has_other_coordinators(&self) -> bool {
        false
    }

    /// Returns the first step of a SASL login; `None` if the broker's own users decide.
    fn relay_login(&self) -> Option<RelayStep> {
        None
    }

    /// Returns who checks the logins of the HTTP port; `None` if the broker's own users decide.
    fn kafka_logins(&self) -> Option<Arc<dyn KafkaLogins>> {
        None
    }

    /// Describes the nodes and shards; `None` for a single broker.
    fn cluster(&self) -> Option<Cluster> {
        None
    }

    /// Has a node give its work away and take none, or take work again.
    fn set_drained(&self, _node: i32, _is_drained: bool) -> Later<'_, ()> {
        Box::pin(async { Err("this broker runs on its embedded log, and has no nodes".to_owned()) })
    }

    /// Returns who coordinates a group; `None` if that is always this broker.
    fn custody(&self, _group: &str) -> Option<Custody> {
        None
    }

    /// Waits until the engine has a topic and the present ends of its logs, if the topic exists. Returns the partitions
    /// whose leaders have not reported.
    fn refresh_topic<'a>(&'a self, _topic: &'a str) -> Later<'a, BTreeSet<i32>> {
        Box::pin(async { Ok(BTreeSet::new()) })
    }

    /// Waits until the engine has the settings that other brokers have changed.
    fn refresh_settings(&self) -> Later<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Stores the change that `decide` drafts where all brokers read it, and gives it to the engine of `host`.
    fn change_settings<'a>(
        &'a self,
        host: &'a EngineHost,
        _arrived_at: Instant,
        decide: &'a mut (dyn FnMut(&mut SettingsDraft<'_>) + Send + 'a),
    ) -> Later<'a, Lsn, Refused> {
        Box::pin(async move { Ok(host.update(|update| update.change_settings(decide)).1) })
    }

    /// Gives a group whose mode is `off` back to its other coordinator at once. Returns the entry to wait for.
    fn force_release<'a>(&'a self, _group: &'a str) -> Later<'a, Lsn> {
        Box::pin(async { Err("this broker coordinates all its groups itself".to_owned()) })
    }

    /// Returns the committed offsets of a group that the engine does not have.
    fn stored_offsets<'a>(&'a self, _group: &'a str) -> Later<'a, KafkaOffsets> {
        Box::pin(async { Ok(KafkaOffsets::new()) })
    }

    /// Describes a group at its other coordinator, with its offsets in the topics that `is_wanted`; `None` if there is
    /// no such group. The caller has checked that its user may ask there.
    fn kafka_group<'a>(
        &'a self,
        _group: &'a str,
        _is_wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Later<'a, Option<KafkaGroup>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns the latest known offsets of the groups whose members have left, and whose cursors the engine has dropped.
    fn offsets_of_empty_groups(&self) -> Vec<(String, Arc<KafkaOffsets>)> {
        Vec::new()
    }

    /// Returns the groups whose histories must not expire. It is called under the engine's lock.
    fn kept_histories(&self, _node: &Node) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// Runs background work on a group, unless or until the group leaves for another node.
    fn while_group_stays<'a>(&self, _group: &str, work: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        work
    }

    /// Brings a group and all topics that it reads together at one node, and waits briefly for that.
    fn gather_topics<'a>(&'a self, _group: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Keeps other coordinators off a group while an operator changes its position in a partition.
    fn hold_group<'a>(
        &'a self,
        _group: &'a str,
        _topic: &'a str,
        _partition: i32,
    ) -> Later<'a, Option<Hold<'a>>, NotHeld> {
        Box::pin(async { Ok(None) })
    }
}

/// The names that a back end gives its broker.
pub(crate) struct Identity {
    pub(crate) cluster_id: String,
    /// The source of the instance id in [`crate::discovery`].
    pub(crate) instance: Vec<u8>,
    /// No ACL opens a topic or group whose name begins with this.
    pub(crate) hidden_prefix: Option<&'static str>,
}

/// A group that does not use this broker, as Kafka describes it.
pub(crate) struct KafkaGroup {
    /// Its state under Kafka's names.
    pub(crate) state: String,
    pub(crate) members: usize,
    /// Where those are, as a clause; `None` without members.
    pub(crate) whereabouts: Option<String>,
    pub(crate) offsets: KafkaOffsets,
}

/// Why a request does not have its group held. Each reason is a clause.
#[derive(Debug)]
pub(crate) enum NotHeld {
    /// The takeover is under way, and the request is to be repeated.
    Pending(String),
    /// Waiting is not known to help.
    Failed(String),
}

impl NotHeld {
    pub(crate) fn into_reason(self) -> String {
        let (Self::Pending(why) | Self::Failed(why)) = self;
        why
    }
}

/// A group that stays held until this is dropped.
pub(crate) struct Hold<'a> {
    /// The partition's committed offset outside the engine.
    pub(crate) committed: Option<Plain>,
    pub(crate) _guard: Box<dyn Send + 'a>,
}

/// What a back end holds and has done on this node.
#[derive(Default)]
pub(crate) struct Statistics {
    pub(crate) segments: Usage,
    pub(crate) files_to_erase: u64,
    pub(crate) clean_files: CleanUsage,
    pub(crate) cleaner: Totals,
    /// Bytes read from Kafka, and those cached in each tier.
    pub(crate) read_bytes: u64,
    pub(crate) cached_memory_bytes: usize,
    pub(crate) cached_disk_bytes: u64,
    /// Logins and TLS handshakes at Kafka that failed.
    pub(crate) login_failures: u64,
    /// Groups that are locked in Kafka, and those that wait for their lock.
    pub(crate) held_groups: usize,
    pub(crate) waiting_groups: usize,
    /// Groups whose members are forwarded to Kafka.
    pub(crate) passed_groups: usize,
}

/// What the cleaner has done since the start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) passes: u64,
    pub(crate) full_maps: u64,
    pub(crate) failures: u64,
    pub(crate) work: Work,
    /// The logs whose last pass failed.
    pub(crate) failing: Vec<LogId>,
    /// The logs that are due, and since when no pass has taken all that was cleanable in them.
    pub(crate) due_since: BTreeMap<LogId, Instant>,
}
