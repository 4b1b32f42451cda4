//! A shard as the back end of its broker.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::ids::{LogId, Lsn, Offset, TopicId};
use anabranch_core::limits::TOPIC_NAME_BYTES_MAX;
use anabranch_core::node::Node;
use anabranch_core::share::TimeTask;
use anabranch_engine::fetch::{Fetch, Look, Reads, Scan, Source};
use anabranch_engine::produce::Appended;
use anabranch_engine::records::Records;
use anabranch_engine::rights::Denied;
use anabranch_engine::share::ShareFetch;
use anabranch_engine::slices;
use anabranch_store::{ReadError, Space};
use anabranch_upstream::directory::Item;
use anabranch_upstream::logs::{Throttle, unmark};
use anabranch_upstream::shard::{bounds, data_format, empty_groups, release, shares, spread, topics};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::ApiVersionsResponse;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use tokio::time::{Instant, timeout};

use super::skip::HeldGroup;
use super::{Auth, RESERVED_PREFIX, Relay, Shard, api, http, relay, shown};
use crate::broker::backend::{
    Backend, Hold, Identity, KafkaGroup, KafkaOffsets, Later, NotHeld, Statistics, TimeLookup,
};
use crate::broker::bottleneck::Bottleneck;
use crate::broker::cluster::{Addressed, Cluster, Custody, Requester};
use crate::broker::retention::RetentionLimits;
use crate::net::connection::Close;
use crate::net::session::RelayStep;
use crate::security::RelayedClient;
use crate::security::kafka_users::KafkaLogins;
use crate::support::BoxFuture;
use crate::support::durable::Failed;

/// How long an HTTP request waits until what it saw or changed is stored in Kafka.
const KAFKA_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(3);

/// The error of what a node only forwards for Kafka clients, so that Kafka's ACLs apply.
const ONLY_FORWARDED: &str = "not available in upstream mode; use a Kafka client";

impl Backend for Shard {
    fn identity(&self) -> Identity {
        let cluster_id = format!(
            "{}-{}",
            self.node.upstream_cluster_id,
            self.settings.placeholder_name()
        );
        Identity {
            instance: cluster_id.clone().into(),
            cluster_id,
            hidden_prefix: Some(RESERVED_PREFIX),
        }
    }

    fn records(&self) -> Box<dyn Records + '_> {
        Box::new(self.logs.waiting())
    }

    fn read(&self, fetch: &Fetch, look: &Look, source: Source) -> Option<(Reads, bool)> {
        let read = |cache| fetch.read_cached(&cache, &self.host.0.scans, look);
        match (source, fetch.scan(look)) {
            (Source::Disk, _) => Some(read(self.logs.for_scans())),
            (Source::Memory, Scan::None) => Some(read(self.logs.in_memory())),
            // The spill may have what is missing.
            (Source::Memory, Scan::Short) => {
                Some(read(self.logs.in_memory())).filter(|(_, has_missed)| !has_missed)
            }
            (Source::Memory, _) => None,
        }
    }

    fn bottleneck(&self, log: LogId) -> Option<Bottleneck> {
        Some(match self.logs.throttle(log)? {
            Throttle::Quota => Bottleneck::KafkaQuota,
            Throttle::Rate => Bottleneck::ReadRate,
        })
    }

    fn retention(&self, topic: TopicId) -> Option<RetentionLimits> {
        let found = self.retention_in_kafka(topic);
        Some(RetentionLimits {
            time: found.time,
            bytes: found.bytes,
        })
    }

    fn find_by_time(&self, log: LogId, _: Option<i64>, _: Range<Offset>) -> TimeLookup {
        let (file, source) = (format!("log {log}").into(), std::io::Error::other(ONLY_FORWARDED));
        Err(ReadError::Io { file, source })
    }

    fn produce(&self, _: &str, _: i32, _: Bytes) -> Later<'_, Appended, Refused> {
        Box::pin(async { Err(Refused::new(ErrorCode::InvalidRequest, ONLY_FORWARDED)) })
    }

    fn records_in_memory(&self) -> Box<dyn slices::Source + '_> {
        Box::new(self.logs.in_memory())
    }

    fn offset_at(self: Arc<Self>, task: TimeTask) -> Later<'static, Option<Offset>> {
        Box::pin(async move { shares::offset_at(&self, &task).await })
    }

    fn write_letters<'a>(
        &'a self,
        topic: &'a str,
        source_index: i32,
        batch: Bytes,
    ) -> Later<'a, (), Refused> {
        Box::pin(async move {
            anabranch_upstream::clock::refresh(&self.node.cluster).await;
            shares::write_letters(self, topic, source_index, batch).await
        })
    }

    fn prepare_share_fetch<'a>(
        &'a self,
        fetch: &'a mut ShareFetch,
        client: Option<&'a Arc<dyn RelayedClient>>,
    ) -> Later<'a, (), Close> {
        Box::pin(async move {
            let resources = shares::prepare(self, fetch).await;
            match client {
                Some(client) => Relay::of(client).learn(resources).await,
                None => Ok(()),
            }
        })
    }

    fn confirm_scrape(&self, after: Lsn) -> Later<'_, bool, Failed> {
        // A node that waits for Kafka must not look dead.
        let durable = timeout(KAFKA_WAIT_MAX, self.host.0.shared.durable.reached(after));
        Box::pin(async { Ok(self.is_owner && matches!(durable.await, Ok(Ok(())))) })
    }

    fn data_format(&self) -> u32 {
        self.host.0.with(|core| core.node().data_format())
    }

    fn finalize(self: Arc<Self>) -> Later<'static, ()> {
        Box::pin(async move {
            let finalized = data_format::finalize(&self.rules, self.node.view.clone());
            let late = "Kafka has not stored the change in time; it may still take effect. Try again";
            timeout(2 * KAFKA_WAIT_MAX, finalized).await.or(Err(late))?
        })
    }

    fn space(&self) -> Option<Space> {
        None
    }

    fn statistics(&self) -> Statistics {
        let (usage, (held_groups, waiting_groups)) = (self.logs.usage(), self.locks.counts());
        Statistics {
            read_bytes: usage.read_bytes,
            login_failures: self.node.account.login_failures(),
            cached_memory_bytes: usage.memory_bytes,
            cached_disk_bytes: usage.disk_bytes,
            held_groups,
            waiting_groups,
            passed_groups: self.locks.passed_count(),
            ..Statistics::default()
        }
    }

    fn prepare_fetch<'a>(
        &'a self,
        fetch: &'a Fetch,
        client: Option<&'a Arc<dyn RelayedClient>>,
        prepared_at: &mut Option<u64>,
    ) -> Option<Later<'a, Option<Denied>, Close>> {
        // At first, and again after Kafka has lost records or topics have left.
        let events = self.logs.truncations() + self.tenure().map_or(0, |tenure| tenure.departures());
        let is_due = prepared_at.replace(events) != Some(events);
        let prepared = async move {
            let (withheld, resources) = bounds::prepare(self, fetch, client.is_some()).await;
            if let Some(client) = client {
                Relay::of(client).learn(resources).await?;
            }
            Ok(withheld)
        };
        is_due.then(|| Box::pin(prepared) as _)
    }

    fn fetch_waits_for(&self, fetch: &Fetch) -> Lsn {
        bounds::waits_for(fetch)
    }

    fn follow(&self, fetch: &Fetch, look: &Look, until: Instant) {
        self.logs.follow(fetch.logs_at_end(look), until);
    }

    fn follow_logs(&self, logs: &[LogId], until: Instant) {
        self.logs.follow(logs.iter().copied(), until);
    }

    fn take_aborted(&self, batches: &mut [Bytes]) -> Option<Vec<(i64, Offset)>> {
        Some(unmark(batches))
    }

    fn restrict_apis(&self, response: &mut ApiVersionsResponse) {
        response.api_keys.retain_mut(|api| {
            let newest = ApiKey::from_i16(api.api_key).and_then(|key| api::newest_version(self, key));
            api.max_version = api.max_version.min(newest.unwrap_or_default());
            newest.is_some()
        });
        // Producers then use the first protocol of transactions, which every Kafka has.
        response
            .supported_features
            .retain(|feature| feature.name != "transaction.version");
        response
            .finalized_features
            .retain(|feature| feature.name != "transaction.version");
    }

    fn outage(&self) -> Option<&'static str> {
        if self.node.account.is_locked_out(Instant::now()) {
            return Some("the node cannot log in to Kafka\n");
        }
        api::outage(self)
    }

    fn reject_http(&self, request: &Request) -> Option<Response> {
        http::reject(self, request)
    }

    fn route_http(
        self: Arc<Self>,
        addressed: Addressed,
        request: Request,
        next: Next,
    ) -> BoxFuture<'static, Response> {
        match self.peers.clone() {
            Some(peers) => Box::pin(peers.route(self, addressed, request, next)),
            None => Box::pin(next.run(request)),
        }
    }

    fn ask_nodes(
        self: Arc<Self>,
        requester: Requester,
        uri: String,
    ) -> BoxFuture<'static, Vec<(i32, Option<Bytes>)>> {
        match self.peers.clone() {
            Some(peers) => Box::pin(peers.ask_all(requester, uri)),
            None => Box::pin(async { Vec::new() }),
        }
    }

    fn is_elsewhere(&self, topic: &str) -> bool {
        self.locate(Item::Topic(topic)) == spread::Location::Elsewhere
    }

    fn fetched(&self, fetch: &Fetch, reads: &Reads) -> Option<Denied> {
        spread::moved_during(self, fetch, reads)
    }

    fn share_fetched(&self, response: &anabranch_engine::share::Response) {
        let Some(tenure) = self.tenure() else { return };
        let core = self.host.0.lock();
        for (key, result) in &response.partitions {
            if let Some(topic) = core.node().topic_by_id(key.0) {
                tenure.note_traffic(&topic.name, result.batches.iter().map(Bytes::len).sum());
            }
        }
    }

    fn has_other_coordinators(&self) -> bool {
        true
    }

    fn relay_login(&self) -> Option<RelayStep> {
        (self.node.config.auth == Auth::Relay).then(|| relay::step(Arc::clone(&self.node), None))
    }

    fn kafka_logins(&self) -> Option<Arc<dyn KafkaLogins>> {
        (self.node.config.auth == Auth::Relay).then(|| Arc::clone(&self.node) as _)
    }

    fn cluster(&self) -> Option<Cluster> {
        Some(shown::cluster(self))
    }

    fn set_drained(&self, node: i32, is_drained: bool) -> Later<'_, ()> {
        Box::pin(async move {
            let alone = "only nodes that share the work can be drained: there must be several, without upstream.shards";
            let directory = self.node.directory().ok_or(alone)?;
            let late = "Kafka has not stored the change in time; it may still take effect";
            timeout(KAFKA_WAIT_MAX, directory.set_drained(node, is_drained))
                .await
                .or(Err(late))?
        })
    }

    fn custody(&self, group: &str) -> Option<Custody> {
        let status = release::status(self, group);
        Some(Custody {
            state: status.state.to_owned(),
            direct_members: status.direct_members,
            obstacle: status.obstacle,
            split_partitions: status.split_partitions,
            repeated_records: status.repeated_records,
            dropped_records: status.dropped_records,
        })
    }

    fn refresh_topic<'a>(&'a self, topic: &'a str) -> Later<'a, BTreeSet<i32>> {
        let refresh = async move {
            if topic.len() > TOPIC_NAME_BYTES_MAX {
                return Ok(BTreeSet::new());
            }
            let adopted = topics::adopt(self, &[topic.to_owned()]).await;
            adopted.map_err(|failure| format!("cannot look up topic {topic:?} in Kafka: {failure}"))?;
            let logs = self
                .host
                .0
                .with(|core| Some(core.node().topic_by_name(topic)?.logs.clone()));
            let logs = logs.unwrap_or_default();
            let reports = self.logs.refresh(&logs).await;
            let silent = (0..)
                .zip(&logs)
                .filter(|(_, log)| !matches!(reports.get(*log), Some(Ok(_))));
            Ok(silent.map(|(partition, _)| partition).collect::<BTreeSet<i32>>())
        };
        let late = "Kafka has not described the topic in time; retry";
        Box::pin(async move { timeout(KAFKA_WAIT_MAX, refresh).await.or(Err(late))? })
    }

    fn refresh_settings(&self) -> Later<'_, ()> {
        Box::pin(spread::refresh_settings(self))
    }

    fn change_settings<'a>(
        &'a self,
        _: &'a crate::broker::EngineHost,
        arrived_at: tokio::time::Instant,
        decide: &'a mut spread::Decide<'a>,
    ) -> Later<'a, Lsn, anabranch_core::Refused> {
        Box::pin(spread::change_settings(self, arrived_at, decide))
    }

    fn force_release<'a>(&'a self, group: &'a str) -> Later<'a, Lsn> {
        Box::pin(release::force(self, group))
    }

    fn stored_offsets<'a>(&'a self, group: &'a str) -> Later<'a, KafkaOffsets> {
        Box::pin(shown::kafka_offsets(self, group))
    }

    fn kafka_group<'a>(
        &'a self,
        group: &'a str,
        is_wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Later<'a, Option<KafkaGroup>> {
        Box::pin(shown::kafka_group(self, group, is_wanted))
    }

    fn offsets_of_empty_groups(&self) -> Vec<(String, Arc<KafkaOffsets>)> {
        empty_groups::offsets(self)
    }

    fn kept_histories(&self, node: &Node) -> BTreeSet<String> {
        empty_groups::kept_histories(self, node)
    }

    fn while_group_stays<'a>(&self, group: &str, work: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        let Some(tenure) = self.tenure() else { return work };
        let entered = tenure.try_enter(&[group.to_owned()]);
        Box::pin(async move {
            if let Ok(stay) = entered {
                stay.run(work).await;
            }
        })
    }

    fn gather_topics<'a>(&'a self, group: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let read = Vec::from_iter(self.host.0.with(|core| core.node().topics_read_by(group)));
            if read.iter().any(|topic| self.is_elsewhere(topic))
                && let Err(refused) = spread::admit(self, group, &read, true).await
            {
                tracing::debug!(group, %refused, "the topics of a group were not brought to its node");
            }
        })
    }

    fn hold_group<'a>(
        &'a self,
        group: &'a str,
        topic: &'a str,
        partition: i32,
    ) -> Later<'a, Option<Hold<'a>>, NotHeld> {
        Box::pin(async move {
            let held = HeldGroup::take(self, group, topic, partition).await?;
            Ok(held.map(|mut held| Hold {
                committed: held.committed.take(),
                _guard: Box::new(held),
            }))
        })
    }
}
