//! Moves topics and groups out of a running shard, and into one. For them that is a takeover; the others notice nothing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_core::group::Effects;
use anabranch_core::ids::{LogId, Lsn};
use anabranch_core::meta::Command;
use anabranch_core::node::{Node, Parcel};
use anabranch_engine::journal::Appender;

use super::Tenure;
use super::tenure::WAIT_STEP;
use crate::directory::table::{Bundle, Change, Names, Table, Transfer, TransferId};
use crate::kafka::Mutant;
use crate::shard::role::RETRY;
use crate::shard::split_bounds::Unreported;
use crate::shard::{Host, Locked, Shard, group_lock, share_locks, topics};
use crate::{Failure, lock};

/// How long the members of a share group have to acknowledge their records before it leaves. A record that they have not
/// stays locked for the rest of a lock's time, and with it its key.
pub(super) const ACKNOWLEDGE_TIME: Duration = Duration::from_secs(10);

/// Tells the planner which topics it may split.
pub(super) fn set_led_topics(tenure: &Tenure, core: &mut Locked<'_, impl Appender>) {
    let led = tenure.topics_here();
    core.group(|groups, _, _| {
        groups.set_led_topics(led);
        Effects::default()
    });
}

/// Returns what a split joins to a bundle and the bundle lacks. The table may not show the latest splits.
fn split_off(node: &Node, bundle: &Bundle) -> Bundle {
    let mut missing = Bundle::default();
    for id in node.groups().groups().keys() {
        let topics = node.topics_split_by(id);
        if bundle.groups.contains(id) || !topics.is_disjoint(&bundle.topics) {
            missing.add(&Bundle {
                topics,
                groups: [id.clone()].into(),
            });
        }
    }
    missing.retain(|item| !bundle.contains(item));
    missing
}

fn logs_of(node: &Node, names: impl IntoIterator<Item: AsRef<str>>) -> Vec<LogId> {
    let topics = names
        .into_iter()
        .filter_map(|name| node.topic_by_name(name.as_ref()));
    topics.flat_map(|topic| topic.logs.iter().copied()).collect()
}

/// Stops serving a bundle, and copies its state. Returns the bundle with all that must go with it.
fn detach(shard: &Shard<impl Host>, tenure: &Tenure, mut more: Bundle) -> (Bundle, Parcel) {
    let mut bundle = Bundle::default();
    loop {
        bundle.add(&more);
        lock(&tenure.local).leaving.add(&more);
        tenure.departures.fetch_add(1, Ordering::AcqRel);
        tenure.stay(more.groups.iter().map(String::as_str)).end();
        for id in &more.groups {
            lock(&tenure.local).stays.remove(id);
            shard.locks.forget(id);
            shard.share_locks.remove(id);
        }
        let parcel = shard.host.with(|core| {
            more = split_off(core.node(), &bundle);
            more.retain(|item| tenure.has(item));
            set_led_topics(tenure, core);
            core.group(|groups, _, _| {
                groups.suspend(&bundle.groups);
                Effects::default()
            });
            more.is_empty()
                .then(|| core.node().parcel(&bundle.topics, &bundle.groups))
        });
        if let Some(parcel) = parcel {
            return (bundle, parcel);
        }
    }
}

/// Locks no further records for these groups, which must then [`depart`], and waits for those that their members have.
pub(super) async fn await_acknowledgements(shard: &Shard<impl Host>, groups: &Names) {
    let deadline = shard.now() + ACKNOWLEDGE_TIME;
    while shard.share(|shares| shares.prepare_departure(groups)) && shard.now() < deadline {
        shard.runtime.wait(WAIT_STEP).await;
    }
}

/// Sends a bundle to another shard, or back to this one if the other is gone by then.
pub(super) async fn depart(shard: &Shard<impl Host>, tenure: &Tenure, to: u16, bundle: Bundle) {
    let (bundle, parcel) = detach(shard, tenure, bundle);
    let parcel = Arc::new(parcel);
    let send = |table: &Table| {
        if !bundle.items().any(|item| table.resides(item, tenure.shard)) {
            return Vec::new();
        }
        let to = if tenure.directory.live(table).contains(&to) {
            to
        } else {
            tenure.shard
        };
        table.send(
            (table.version, to),
            Transfer {
                to,
                bundle: bundle.clone(),
                grace_ms: 0,
                parcel: Arc::clone(&parcel),
            },
        )
    };
    if !tenure.update(send).await {
        // The journal may still be the place of this state.
        return std::future::pending().await;
    }
    tracing::info!(topics = ?bundle.topics, groups = ?bundle.groups, "moved to shard {to}");
    shard.update(|update| {
        let removal = update.node().empty_parcel(&bundle.topics, &bundle.groups);
        update.run(vec![Command::Replace(Box::new(removal))]);
    });
    lock(&tenure.local).leaving = Bundle::default();
    let logs = shard.read(|node| logs_of(node, &bundle.topics));
    // That wakes their fetches.
    shard.host.with(|core| topics::publish(shard, core, &logs));
    for log in logs {
        shard.logs.forget_batches(log);
        shard.host.forget_scans(log);
        shard.host.forget_counts(log);
    }
}

/// Takes the state of a transfer in, and serves it. The caller has listed it as arriving.
pub(super) async fn arrive(shard: Shard<impl Host>, tenure: Arc<Tenure>, id: TransferId, transfer: Transfer) {
    let Transfer {
        bundle,
        parcel,
        grace_ms,
        ..
    } = transfer;
    // The directory may show their return before Kafka has acknowledged their departure. That would remove them again.
    let is_leaving = || {
        bundle
            .items()
            .any(|item| lock(&tenure.local).leaving.contains(item))
    };
    while is_leaving() {
        shard.runtime.wait(WAIT_STEP).await;
    }
    while adopt_topics(&shard, &parcel).await.is_err() {
        shard.runtime.wait(RETRY).await;
    }
    let logs = shard.read(|node| logs_of(node, parcel.topics().iter().map(|topic| &topic.name)));
    let mut unreported = shard.read(|node| Unreported::of(node, parcel.split_partitions()));
    let silent = unreported.ask(&shard.settings.cluster, &shard.logs, &logs).await;
    let after = shard.host.with(|core| {
        // Another shard may have shown higher bounds than this one has seen, unless this one serves the topic.
        let served = logs_of(core.node(), tenure.topics_here());
        for log in silent.into_iter().filter(|log| !served.contains(log)) {
            shard.logs.forget_bounds(log);
        }
        topics::publish(&shard, core, &logs);
        let ((), applied) = core.engine.update(core.now, |update| {
            tenure.merge_settings(update);
            update.run(vec![Command::Replace(Box::new(Parcel::clone(&parcel)))]);
        });
        core.outcomes.push(applied);
        core.group(|groups, topics, now| groups.recover_arrived(now, topics, &bundle.groups, grace_ms));
        core.share(|shares| shares.recover_arrived(&bundle.groups, grace_ms));
        unreported.end(&shard, core);
        core.node().state_lsn()
    });
    let after = if shard.runtime.breaks(Mutant::ArrivalNotDurable) {
        Lsn(0)
    } else {
        after
    };
    let end = |table: &Table| {
        Vec::from_iter(
            table
                .transfers
                .contains_key(&id)
                .then_some(Change::Transfer(id, None)),
        )
    };
    if shard.lease.covers(after).await.is_err() || !tenure.update(end).await {
        return;
    }
    share_locks::resume(&shard, |id| bundle.groups.contains(id));
    group_lock::resume(&shard, |id| bundle.groups.contains(id), grace_ms).await;
    shard.host.with(|core| {
        lock(&tenure.local).arriving.remove(&id);
        set_led_topics(&tenure, core);
        core.group(|groups, topics, now| groups.end_suspension(now, topics, &bundle.groups));
    });
    shard.host.groups_arrived();
    tracing::info!(
        topics = bundle.topics.len(),
        groups = bundle.groups.len(),
        "took over from another shard"
    );
}

/// Adopts the topics of a parcel. One that the broker's Metadata lacks is kept until it counts as deleted.
async fn adopt_topics(shard: &Shard<impl Host>, parcel: &Parcel) -> Result<(), Failure> {
    topics::adopt(
        shard,
        &Vec::from_iter(parcel.topics().iter().map(|topic| topic.name.clone())),
    )
    .await?;
    shard.update(|update| {
        for one in parcel.topics() {
            let mut configs = one.configs.clone();
            configs.retain(|key, _| key == topics::POLICY);
            if update
                .node()
                .topic_by_name(&one.name)
                .is_none_or(|known| known.id == one.id)
                && let Some(first) = topics::add(shard, update, (&one.name, one.id, one.partitions), configs)
                && let Some(topic) = update.node().topic_by_id(one.id).cloned()
            {
                topics::register(&shard.logs, &topic, first, |_| None);
                topic.logs[first..]
                    .iter()
                    .for_each(|log| update.node_mut().observe_unknown(*log));
            }
        }
    });
    Ok(())
}
