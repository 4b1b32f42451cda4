//! One group: its members, partitions and shares, and where the work is.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::elastic::Reading;
use anabranch_core::group::CountWanted;
use anabranch_core::group::Topics;
use anabranch_core::ids::TopicId;
use anabranch_engine::counting::{CountTask, Counted, keep_fullest};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde::Deserialize;

use super::model::{Form, Group, Partition, Place};
use super::routes::{Live, refused};
use super::state::{Admin, Wish};
use super::visibility::Visibility;
use super::{offsets, view};
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::GroupProgress;
use crate::broker::{Broker, lags};

/// Partitions that are shown by bands in one answer: those that are divided, then those with the most to read.
const BANDED_MAX: usize = 16;

/// A look at a group counts the records of so many partitions, and estimates the slices of all others. Each count reads
/// the log, and the planner waits for it.
const COUNTED_MAX: usize = 32;

/// How the group is to be shown.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct How {
    /// Only partitions of this topic.
    topic: Option<String>,
    /// Into how many bands of slots the unread records of up to 16 partitions are counted: at most 512, none if absent.
    bands: Option<usize>,
}

pub(super) async fn group(
    State(admin): State<Admin>,
    Live(broker): Live,
    Path(group): Path<String>,
    Extension(visible): Extension<Visibility>,
    Query(how): Query<How>,
) -> Response {
    let wish = Wish {
        group,
        topic: how.topic,
        bands: how.bands.unwrap_or(0),
    };
    match take(&admin, &broker, &visible, &wish).await {
        Ok(Some(group)) => Json(&*group).into_response(),
        Ok(None) => no_group(&wish.group),
        Err(why) => refused(StatusCode::SERVICE_UNAVAILABLE, "unavailable", &why),
    }
}

pub(super) fn no_group(group: &str) -> Response {
    let text = format!("there is no group {group:?} whose partitions the broker assigns");
    refused(StatusCode::NOT_FOUND, "not-found", &text)
}

/// Returns the view of a group without the hidden topics; see [`take_whole`].
pub(super) async fn take(
    admin: &Admin,
    broker: &Arc<Broker>,
    visible: &Visibility,
    wish: &Wish,
) -> Result<Option<Arc<Group>>, String> {
    let mut group = take_whole(admin, broker, wish).await?;
    if let (Some(group), Visibility::Restricted(_)) = (&mut group, visible) {
        let group = Arc::make_mut(group);
        broker.with(|core| visible.filter_group(core.node(), group));
    }
    Ok(group)
}

/// A group as it is now; what is left of divided partitions, and of those shown by bands, is counted. Bands are for
/// people and may be a moment old. Fails in upstream mode if Kafka does not give the group's offsets.
async fn take_whole(admin: &Admin, broker: &Arc<Broker>, wish: &Wish) -> Result<Option<Arc<Group>>, String> {
    if wish.bands > 0
        && let Some(kept) = admin.group_kept(wish)
    {
        return Ok(Some(kept));
    }
    let in_kafka = broker.backend.stored_offsets(&wish.group).await?;
    let is_wanted = |topic: &str| wish.topic.as_ref().is_none_or(|wanted| wanted == topic);
    let banded = fullest(
        broker,
        &wish.group,
        is_wanted,
        if wish.bands > 0 { BANDED_MAX } else { 0 },
    );
    let counted = count_with(broker, &wish.group, &banded, wish.topic.as_deref()).await;
    lags::refresh(broker, &wish.group, lags::STATUS_WAIT).await;
    let banded = banded.into_iter().map(|one| one.key).collect();
    // A partition that gets its first cursor at this moment is then in one of the two, or in both.
    let places = broker.with(|core| offsets::places_in_kafka(core, &wish.group, &in_kafka));
    let Some(mut group) = view::group(broker, admin.monitor(), wish, &counted, &banded) else {
        return Ok(None);
    };
    add_kafka_offsets(wish, places, &mut group);
    add_accounts(broker, &in_kafka, &mut group);
    let group = Arc::new(group);
    if wish.bands > 0 {
        admin.keep_group(wish.clone(), &group);
    }
    Ok(Some(group))
}

/// Shows Kafka's offsets in the partitions where the group has committed nothing here.
fn add_kafka_offsets(wish: &Wish, places: Vec<Place>, group: &mut Group) {
    if places.is_empty() {
        return;
    }
    let rows = std::mem::take(&mut group.partitions).into_iter();
    let mut rows = BTreeMap::from_iter(rows.map(|row| ((row.topic.clone(), row.partition), row)));
    for place in places {
        if wish.topic.as_ref().is_some_and(|wanted| *wanted != place.topic) {
            continue;
        }
        let row = rows
            .entry((place.topic.clone(), place.partition))
            .or_insert(Partition {
                topic: place.topic,
                partition: place.partition,
                form: Form::Plain,
                log_start: place.log_start,
                log_end: place.log_end,
                committed: -1,
                lag: 0,
                unread: None,
                suspended_records: 0,
                failing_records: 0,
                shares: Vec::new(),
                transits: Vec::new(),
                loose: Vec::new(),
                bands: None,
            });
        if row.committed >= 0 {
            continue;
        }
        (row.committed, row.lag) = (place.committed, place.lag);
        for share in &mut row.shares {
            (share.position, share.remaining) = (place.committed, place.lag);
        }
    }
    group.partitions = rows.into_values().collect();
}

/// Sets the unread records of each partition.
fn add_accounts(broker: &Broker, in_kafka: &KafkaOffsets, group: &mut Group) {
    broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let reading = GroupProgress::new(core.node(), &group.group, now);
        let all = reading.all(in_kafka);
        let all = BTreeMap::from_iter(all.map(|own| ((own.topic.name.as_str(), own.partition), own)));
        for row in &mut group.partitions {
            let progress = all.get(&(row.topic.as_str(), row.partition));
            let account = progress.map(|progress| reading.account(progress));
            let account = account.unwrap_or_default();
            row.unread = Some(account.unread());
            row.suspended_records = account.suspended;
            row.failing_records = account.failing;
        }
    });
}

/// Counts what is left of partitions, on a thread of its own.
pub(super) async fn count(broker: &Arc<Broker>, tasks: Vec<CountTask>) -> Option<Counted> {
    if tasks.is_empty() {
        return Some(Counted::default());
    }
    let broker = Arc::clone(broker);
    let counted = tokio::task::spawn_blocking(move || broker.count(&tasks)).await;
    counted.ok()?.ok()
}

/// Counts the split partitions of a group and those of `more`, up to [`COUNTED_MAX`]. If only one `topic` is shown, only
/// that is counted.
pub(super) async fn count_with(
    broker: &Arc<Broker>,
    group: &str,
    more: &[Banded],
    topic: Option<&str>,
) -> Counted {
    broker.await_recalls(group).await;
    let mut tasks = broker.count_tasks_of(group);
    tasks.extend(broker.count_tasks(more.iter().filter_map(|one| one.count.clone())));
    if let Some(name) = topic {
        let logs = broker.with(|core| core.node().topic_by_name(name).map(|topic| topic.logs.clone()));
        tasks.retain(|task| logs.iter().flatten().any(|log| *log == task.log()));
    }
    keep_fullest(&mut tasks, COUNTED_MAX, |key| {
        more.iter().any(|one| one.key == key)
    });
    count(broker, tasks).await.unwrap_or_default()
}

/// A partition that is shown by bands.
pub(super) struct Banded {
    pub(super) key: (TopicId, i32),
    /// What is to be counted for that; of a divided partition it is counted anyway.
    pub(super) count: Option<CountWanted>,
}

/// Returns up to `most` partitions of the wanted topics: the split ones, then those with the most to read.
pub(super) fn fullest(
    broker: &Broker,
    group: &str,
    is_wanted: impl Fn(&str) -> bool,
    most: usize,
) -> Vec<Banded> {
    let looked = (most > 0).then(|| broker.look_at(group, &Counted::default()));
    let Some((snapshot, _)) = looked.flatten() else {
        return Vec::new();
    };
    let mut all = Vec::new();
    for (topic, view) in &snapshot.topics {
        if !is_wanted(&view.name) {
            continue;
        }
        for (partition, view) in &view.partitions {
            let is_divided = matches!(view.reading, Reading::Divided(_));
            all.push(((!is_divided, Reverse(view.remaining())), (*topic, *partition)));
        }
    }
    all.sort_unstable();
    all.truncate(most);
    broker.with(|core| {
        let (topics, groups) = (core.node().partitions(), core.node().groups());
        let one = |((is_plain, Reverse(remaining)), key): ((bool, Reverse<u64>), (TopicId, i32))| {
            let is_counted = is_plain && remaining > 0;
            let committed = is_counted.then(|| groups.committed(group, key)).flatten();
            Banded {
                key,
                count: committed.map(|committed| CountWanted {
                    topic: key.0,
                    partition: key.1,
                    from: committed.max(topics.log_start(key.0, key.1)),
                    scheme: groups.slot_scheme(&topics, group, key),
                }),
            }
        };
        all.into_iter().map(one).collect()
    })
}
