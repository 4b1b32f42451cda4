//! Describes the broker process: its disk, listeners and settings.

use std::net::SocketAddr;

use anabranch_core::meta::Resource;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};

use super::model::{BrokerConfigs, BrokerInfo, Cluster, DataFormat, DiskSpace, ListenerInfo};
use super::routes::{Live, Rejection, broker, refused};
use super::state::Admin;
use super::topics::config;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::config::{Advertised, Config, Durability, Listener};

/// Returns the part of the description that is fixed at the start. `addresses` are those that the listeners have bound.
pub(crate) fn at_start(config: &Config, addresses: impl Iterator<Item = SocketAddr>) -> BrokerInfo {
    let host_port = |Advertised { host, port }: &Advertised| match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    };
    let describe = |(index, (listener, address)): (usize, (&Listener, SocketAddr))| {
        let security = config.security.listeners.get(&index).cloned().unwrap_or_default();
        let mechanisms = security.sasl.iter().flat_map(|sasl| &sasl.mechanisms);
        ListenerInfo {
            address: address.to_string(),
            advertised: listener.advertise.as_ref().map(host_port),
            protocol: security.protocol().to_owned(),
            mechanisms: mechanisms.map(|one| one.name().to_owned()).collect(),
        }
    };
    let durability = match config.durability {
        Durability::Durable => "durable",
        Durability::Relaxed => "relaxed",
    };
    BrokerInfo {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        node_id: config.node_id,
        acls: config.security.authorizer.is_some(),
        listeners: config
            .listeners
            .iter()
            .zip(addresses)
            .enumerate()
            .map(describe)
            .collect(),
        data_dir: config.data_dir.display().to_string(),
        durability: durability.to_owned(),
        disk_free_min_bytes: config.storage.free_bytes_min,
        ..BrokerInfo::default()
    }
}

/// Returns the state of the disk, without waiting for it.
pub(crate) fn disk_space(broker: &Broker) -> DiskSpace {
    let space = broker.backend.space();
    space.map_or_else(DiskSpace::default, |space| DiskSpace {
        free_bytes: Some(space.free_bytes).filter(|bytes| *bytes != u64::MAX),
        reserve_bytes: space.reserve_bytes,
        rejecting_records: space.low,
        stalled: space.stalled,
    })
}

pub(super) async fn info(State(admin): State<Admin>) -> Result<Json<BrokerInfo>, Rejection> {
    let broker = broker(admin.door())?;
    // Not on a worker: a stalled file system may not answer.
    let measured = tokio::task::spawn_blocking({
        let broker = std::sync::Arc::clone(&broker);
        move || broker.disk_space()
    });
    let size = measured.await.ok().flatten();
    Ok(Json(BrokerInfo {
        cluster_id: broker.cluster_id.clone(),
        node_id: broker.node_id,
        uptime_ms: broker.clock.now().mono_ms,
        connections: broker.shared.metrics.connections_now.get(),
        disk_bytes: size.and_then(|(total, _)| u64::try_from(total).ok()),
        disk: disk_space(&broker),
        ..admin.at_start().clone()
    }))
}

/// The deployment, as one shard of one node sees it.
#[derive(serde::Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Cluster"))]
pub(super) struct DescribedCluster {
    #[serde(flatten)]
    cluster: Cluster,
    /// The data format in use, and the newest that this node supports.
    data_format: DataFormat,
}

fn data_format_of(broker: &Broker) -> DataFormat {
    DataFormat {
        current: broker.backend.data_format(),
        supported: anabranch_core::data_format::NEWEST,
    }
}

pub(super) async fn data_format(Live(broker): Live) -> Json<DataFormat> {
    Json(data_format_of(&broker))
}

pub(super) async fn finalize(Live(broker): Live) -> Result<Json<DataFormat>, Rejection> {
    let finalized = std::sync::Arc::clone(&broker.backend).finalize().await;
    finalized.map_err(|why| refused(StatusCode::BAD_REQUEST, "not-possible", &why))?;
    Ok(Json(data_format_of(&broker)))
}

pub(super) async fn cluster(
    Live(broker): Live,
    Extension(visible): Extension<Visibility>,
) -> Result<Json<DescribedCluster>, Rejection> {
    let mut described = broker.backend.cluster();
    if let Some(knot) = described.as_mut().and_then(|cluster| cluster.knot.as_mut()) {
        knot.topics.retain(|name| visible.topic(name));
        knot.groups.retain(|id| visible.group(id));
    }
    let text = "this broker runs on its embedded log, and has no nodes or shards";
    Ok(Json(DescribedCluster {
        cluster: described.ok_or_else(|| refused(StatusCode::NOT_FOUND, "not-found", text))?,
        data_format: data_format_of(&broker),
    }))
}

pub(super) async fn drain(
    live: Live,
    visible: Extension<Visibility>,
    Path(node): Path<i32>,
) -> Result<Json<DescribedCluster>, Rejection> {
    set_drained(live, visible, node, true).await
}

pub(super) async fn undrain(
    live: Live,
    visible: Extension<Visibility>,
    Path(node): Path<i32>,
) -> Result<Json<DescribedCluster>, Rejection> {
    set_drained(live, visible, node, false).await
}

async fn set_drained(
    live: Live,
    visible: Extension<Visibility>,
    node: i32,
    is_drained: bool,
) -> Result<Json<DescribedCluster>, Rejection> {
    let changed = live.0.backend.set_drained(node, is_drained).await;
    changed.map_err(|why| refused(StatusCode::BAD_REQUEST, "not-possible", &why))?;
    cluster(live, visible).await
}

pub(super) async fn configs(Live(broker): Live) -> Result<Json<BrokerConfigs>, Rejection> {
    let entries = broker.with(|core| core.node().describe_configs(&Resource::Broker, None))?;
    let configs = entries.into_iter().map(config).collect();
    Ok(Json(BrokerConfigs { configs }))
}
