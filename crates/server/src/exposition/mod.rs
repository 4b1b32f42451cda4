//! `/metrics`: what Prometheus reads.
//!
//! ```text
//! GET /metrics -> Scrape::take    one look at the core under its lock, in portions, and at the store beside it
//!                  |  wait until the entry behind that look is durable
//!                  v
//!              Insight::look      ... and how it differs from earlier ones: ages, speeds, what stands still
//!                  v
//!              families()         process, clients, storage, topics, groups, elastic: one file each, made of table rows
//!                  |
//!                  v
//!              text::render       the format that the scraper asked for
//! ```
//!
//! A lag comes from the same moment as its committed offset, so it is never negative. Names of
//! `kafka_exporter` have its meaning, so that dashboards and alerts made for it go on to work; what is ours begins with
//! `anabranch_`. Keys of records never become labels. Series by group and partition are bounded
//! ([`METRIC_SERIES_MAX`](anabranch_core::limits::METRIC_SERIES_MAX)); sums by topic are always there.
//!
//! [`metrics_page`] is the reference in `docs/reference/metrics.md`, from the same rows ([`Row`]).

mod apart;
mod clients;
mod compaction;
mod dead_letters;
mod deferral;
mod demand;
mod elastic;
mod failing_keys;
mod groups;
mod insight;
mod limits;
mod lock;
mod losses;
mod ordering;
mod own_names;
mod process;
mod reference;
mod retention;
mod row;
mod scrape;
mod security;
mod shard;
mod share_groups;
mod slice_ids;
mod stall_clock;
mod stalled;
mod storage;
mod text;
mod topics;
mod transactions;
mod trend;

pub(crate) use insight::Insight;
pub use reference::metrics_page;

use std::sync::Arc;

use anabranch_core::config::GroupPattern;
use anabranch_core::security::ResourceType;
use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::admin::access::UnconfirmedScrape;
use crate::admin::monitor::desired_share_members;
use crate::admin::routes::broker;
use crate::admin::state::Admin;
use crate::admin::visibility::Visibility;
use crate::broker::{Broker, lags};
use crate::support::on_thread;
use row::{Family, Row};
use scrape::Scrape;
use text::Format;
use trend::Outlook;

/// All rows, in the order in which they are shown.
const ROWS: [&[Row]; 22] = [
    process::ROWS,
    lock::ROWS,
    clients::ROWS,
    security::ROWS,
    storage::ROWS,
    compaction::ROWS,
    topics::ROWS,
    groups::ROWS,
    deferral::ROWS,
    apart::ROWS,
    failing_keys::ROWS,
    own_names::ROWS,
    limits::ROWS,
    elastic::ROWS,
    ordering::ROWS,
    share_groups::ROWS,
    dead_letters::ROWS,
    losses::ROWS,
    slice_ids::ROWS,
    retention::ROWS,
    transactions::ROWS,
    shard::ROWS,
];

/// Answers a scrape.
pub(crate) async fn handle(
    State((admin, insight)): State<(Admin, Arc<Insight>)>,
    Extension(visible): Extension<Visibility>,
    unconfirmed: Option<Extension<UnconfirmedScrape>>,
    headers: HeaderMap,
) -> Response {
    let broker = match broker(admin.door()) {
        Ok(broker) => broker,
        Err(response) => return *response,
    };
    let accept = headers
        .get(header::ACCEPT)
        .and_then(|accept| accept.to_str().ok());
    let format = Format::of(accept.unwrap_or_default());
    lags::refresh_all(&broker).await;
    // With many partitions all this takes long, and a worker's connections would wait.
    let taker = Arc::clone(&broker);
    let Some(mut scrape) = on_thread(move || Scrape::take(&taker)).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let is_serving = match broker.backend.confirm_scrape(scrape.after).await {
        Ok(is_serving) => is_serving,
        Err(failed) => return (StatusCode::SERVICE_UNAVAILABLE, format!("{failed}\n")).into_response(),
    };
    if is_serving && let Some(Extension(unconfirmed)) = unconfirmed {
        return unconfirmed.into_response();
    }
    let render = move || {
        let mut outlook = if is_serving {
            stalled::mark_stalls(&admin, &broker, &mut scrape);
            insight.look(&broker, &scrape)
        } else {
            Outlook::default()
        };
        groups::find_bottlenecks(&broker, &scrape, &mut outlook);
        outlook.desired.extend(desired_share_members(&admin));
        let mut families = families(&broker, &scrape, &outlook, is_serving);
        remove_hidden(&mut families, &visible, &scrape.excluded);
        let text = text::render(families, format);
        text.inspect_err(|error| tracing::error!(%error, "the metrics cannot be written"))
            .ok()
    };
    match on_thread(render).await.flatten() {
        Some(text) => ([(header::CONTENT_TYPE, format.content_type())], text).into_response(),
        None => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// Removes the series of topics and groups that a Deny rule or Kafka hides from the scraper, and those of excluded groups.
fn remove_hidden(families: &mut [Family], visible: &Visibility, excluded: &GroupPattern) {
    for family in families {
        for (at, label) in family.row.labels.iter().enumerate() {
            let resource_type = match *label {
                "topic" => ResourceType::Topic,
                "consumergroup" => ResourceType::Group,
                _ => continue,
            };
            let is_hidden = |name: &String| {
                visible.is_denied(resource_type, name)
                    || (resource_type == ResourceType::Group && excluded.matches(name))
            };
            family
                .series
                .retain(|one| !one.labels.get(at).is_some_and(is_hidden));
        }
    }
}

fn families(broker: &Arc<Broker>, scrape: &Scrape, outlook: &Outlook, is_serving: bool) -> Vec<Family> {
    let mut families = process::families();
    families.extend(lock::families(broker));
    let sessions = broker.fetch_sessions().stats();
    families.extend(clients::families(&broker.shared.metrics, sessions));
    families.extend(security::families(broker));
    let statistics = broker.backend.statistics();
    if let Some(cluster) = broker.backend.cluster() {
        families.extend(shard::families(cluster, &statistics, is_serving));
        if is_serving {
            families.extend(shard::of_groups(&*broker.backend, scrape));
        }
    }
    if !is_serving {
        return families;
    }
    families.extend(storage::families(broker, scrape, &statistics));
    families.extend(compaction::families(broker, &statistics));
    families.extend(topics::families(scrape));
    families.extend(groups::families(scrape, outlook));
    families.extend(deferral::families(scrape, outlook));
    families.extend(apart::families(scrape));
    families.extend(failing_keys::families(scrape));
    families.extend(elastic::families(scrape));
    families.extend(limits::families(scrape));
    families.extend(ordering::families(broker));
    families.extend(share_groups::families(broker));
    families.extend(dead_letters::families(broker));
    families.extend(losses::families(broker));
    families.extend(slice_ids::families(broker));
    families.extend(retention::families(broker, scrape, outlook));
    families.extend_from_slice(&scrape.transactions);
    own_names::apply(broker, &mut families);
    families
}
