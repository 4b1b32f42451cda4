//! The broker as it changes: server-sent events.
//!
//! | event | data | when |
//! |---|---|---|
//! | `overview` | [`Overview`](super::model::Overview) | every second |
//! | `group` | [`Group`](super::model::Group) | every second, and after a decision, if a group was asked for |
//! | `health` | [`Health`](super::model::Health) | every two seconds, if a group was asked for |
//! | `lag` | [`LagHistory`] | after each sample, if a group was asked for |
//! | `gone` | the id of the group | when the group is none whose partitions the broker assigns |
//! | `decisions` | [`Decisions`] | at the beginning the latest, then what is new, and once more when it has ended |
//!
//! What has not changed is not sent again. A reader that is slow gets fewer events, not older ones: the next is made when
//! the last is taken. While the disk stands still only the overview comes: the others tell nothing that is not durable.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anabranch_core::limits::{ADMIN_STREAMS_MAX, reached};
use axum::Extension;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;

use super::durably::seen_is_durable;
use super::identity::Identity;
use super::model::{Decisions, LagHistory, Verdict};
use super::nodes::Origin;
use super::records::SeesRecords;
use super::routes::{Live, refused};
use super::state::{Admin, Wish};
use super::visibility::Visibility;
use super::{decisions, groups, health};
use crate::broker::Broker;
use crate::support::shutdown::Phase;

/// Between two looks.
const EVERY: Duration = Duration::from_secs(1);

/// At least between two looks, however much is decided.
const PAUSE: Duration = Duration::from_millis(250);

/// Decisions in the first event.
const DECISIONS_FIRST: usize = 200;

/// Decisions in a later event.
const DECISIONS_MAX: usize = 500;

/// Decisions whose end is waited for.
const OPEN_MAX: usize = 32;

/// What to watch.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Watch {
    /// The group to show, and the only one whose decisions are sent.
    group: Option<String>,
    /// Of the group only partitions of this topic.
    topic: Option<String>,
    /// Bands of slots, as for `GET /api/v1/groups/{group}`.
    bands: Option<usize>,
}

pub(super) async fn events(
    State(admin): State<Admin>,
    Live(broker): Live,
    identity: Option<Extension<Identity>>,
    origin: Origin,
    sees_records: SeesRecords,
    Query(watch): Query<Watch>,
) -> Response {
    let Ok(permit) = admin.streams().try_acquire_owned() else {
        reached::ADMIN_STREAMS_MAX.count();
        let text = format!("{ADMIN_STREAMS_MAX} event streams are already open; close some console tabs");
        return refused(StatusCode::SERVICE_UNAVAILABLE, "too-many", &text);
    };
    let (to_reader, events) = mpsc::channel(1);
    let group = watch.group.map(|group| Wish {
        group,
        topic: watch.topic,
        bands: watch.bands.unwrap_or(0),
    });
    let feed = Feed {
        admin,
        identity: identity.map(|identity| identity.0),
        group,
        // A stream that another node passes on has the overview of all nodes too.
        origin: Origin {
            is_relayed: false,
            ..origin
        },
        sees_records,
        next_health: Instant::now(),
        lag_round: None,
        decided: None,
        open: BTreeSet::new(),
        is_gone: false,
        last_group: String::new(),
        to_reader,
    };
    if let Err(response) = feed.authorize(&broker) {
        return *response;
    }
    tokio::spawn(feed.run(broker));
    let events = Events {
        events,
        _permit: permit,
    };
    Sse::new(events).keep_alive(KeepAlive::default()).into_response()
}

/// What a connection takes events from; once it is dropped the feed ends.
struct Events {
    events: mpsc::Receiver<Event>,
    _permit: OwnedSemaphorePermit,
}

impl Stream for Events {
    type Item = Result<Event, std::convert::Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.poll_recv(context).map(|event| event.map(Ok))
    }
}

/// The reader is gone or has lost its rights, or the server ends.
struct Ended;

struct Feed {
    admin: Admin,
    identity: Option<Identity>,
    group: Option<Wish>,
    origin: Origin,
    sees_records: SeesRecords,
    next_health: Instant,
    /// The round of the monitor whose lag was sent last.
    lag_round: Option<u64>,
    /// Number of the last decision that was told.
    decided: Option<u64>,
    /// Numbers of decisions that were told before they had ended.
    open: BTreeSet<u64>,
    is_gone: bool,
    /// The group as it was told last.
    last_group: String,
    to_reader: mpsc::Sender<Event>,
}

impl Feed {
    /// Checks the reader's login and permissions, at the start and for each event. Returns what it may see.
    fn authorize(&self, broker: &Broker) -> Result<Visibility, Box<Response>> {
        let group = self.group.as_ref().map(|wish| wish.group.as_str());
        Identity::visibility(self.identity.as_ref(), broker, group)
    }

    fn visibility(&self, broker: &Broker) -> Result<Visibility, Ended> {
        self.authorize(broker).map_err(|_| Ended)
    }

    async fn run(mut self, broker: Arc<Broker>) {
        let shared = Arc::clone(&broker.shared);
        let reader = self.to_reader.clone();
        let feed = async {
            let mut next_overview = Instant::now();
            while self.look(&broker, &mut next_overview).await.is_ok() {}
        };
        tokio::select! {
            () = feed => {}
            // Streams end with the first step of a shutdown: a page that is open does not hold it up.
            () = shared.shutdown.reached(Phase::Draining) => {}
            () = reader.closed() => {}
        }
    }

    async fn look(&mut self, broker: &Arc<Broker>, next_overview: &mut Instant) -> Result<(), Ended> {
        let decided = broker.decided.notified();
        tokio::pin!(decided);
        decided.as_mut().enable();
        let began = Instant::now();
        if began >= *next_overview {
            *next_overview = began + EVERY;
            crate::broker::lags::refresh_all(broker).await;
            let visible = self.visibility(broker)?;
            let overview = self.admin.overview(broker, &visible);
            let overview = self.admin.with_outlooks(broker, &visible, &overview);
            let overview = self.origin.overview(broker, overview, "", None).await;
            self.tell("overview", &overview).await?;
        }
        self.tell_group(broker).await?;
        self.tell_decisions(broker).await?;
        self.send_health(broker).await?;
        tokio::time::sleep_until(began + PAUSE).await;
        // It may have been about another group.
        let wait = async {
            loop {
                decided.as_mut().await;
                let news = self.decisions(broker, self.decided, 1);
                if !news.is_ok_and(|news| news.decisions.is_empty()) {
                    break;
                }
                decided.set(broker.decided.notified());
                decided.as_mut().enable();
            }
        };
        tokio::select! {
            () = wait => {}
            () = tokio::time::sleep_until(*next_overview) => {}
        }
        Ok(())
    }

    async fn tell_group(&mut self, broker: &Arc<Broker>) -> Result<(), Ended> {
        let Some(wish) = &self.group else {
            return Ok(());
        };
        let Ok(group) = groups::take(&self.admin, broker, &self.visibility(broker)?, wish).await else {
            return Ok(());
        };
        if seen_is_durable(broker).await.is_err() {
            return Ok(());
        }
        match group {
            Some(group) => {
                self.is_gone = false;
                let text = written(&*group);
                if text != self.last_group {
                    self.send("group", &text).await?;
                    self.last_group = text;
                }
            }
            None if self.is_gone => {}
            None => {
                self.is_gone = true;
                self.last_group.clear();
                let group = wish.group.clone();
                self.tell("gone", &group).await?;
            }
        }
        Ok(())
    }

    async fn send_health(&mut self, broker: &Arc<Broker>) -> Result<(), Ended> {
        let Some(wish) = self.group.as_ref().filter(|_| Instant::now() >= self.next_health) else {
            return Ok(());
        };
        // Every second look is due, also if it comes a little early.
        self.next_health = Instant::now() + EVERY * 3 / 2;
        let (group, visible) = (wish.group.clone(), self.visibility(broker)?);
        let health = health::take(
            self.admin.clone(),
            Arc::clone(broker),
            visible,
            self.sees_records,
            group.clone(),
        )
        .await
        .ok();
        let Some(health) = health else { return Ok(()) };
        if seen_is_durable(broker).await.is_err() {
            return Ok(());
        }
        self.tell("health", &health).await?;
        let round = self.admin.monitor().rounds();
        if self.lag_round.replace(round) != Some(round) {
            let samples = self.admin.monitor().lag(&group, &self.visibility(broker)?);
            self.tell("lag", &LagHistory { group, samples }).await?;
        }
        Ok(())
    }

    /// Tells what is new, and how that ended which was told before its end.
    async fn tell_decisions(&mut self, broker: &Arc<Broker>) -> Result<(), Ended> {
        let is_first = self.decided.is_none();
        let limit = if is_first { DECISIONS_FIRST } else { DECISIONS_MAX };
        let from_open = self.open.first().map(|seq| seq.saturating_sub(1));
        let after = self
            .decided
            .map(|decided| from_open.unwrap_or(decided).min(decided));
        let (visible, group) = (
            self.visibility(broker)?,
            self.group.as_ref().map(|wish| wish.group.as_str()),
        );
        let Some((mut news, _)) = self
            .origin
            .decisions(broker, &visible, group, after, limit)
            .await
            .ok()
        else {
            return Ok(());
        };
        if seen_is_durable(broker).await.is_err() {
            return Ok(());
        }
        if news.decisions.len() == limit {
            // So much has happened since that the oldest end is not worth being waited for.
            self.open.clear();
        }
        news.decisions.retain(|one| {
            let is_new = self.decided.is_none_or(|decided| one.seq > decided);
            is_new || (one.result.is_some() && self.open.contains(&one.seq))
        });
        if !is_first && news.decisions.is_empty() {
            return Ok(());
        }
        for one in &news.decisions {
            match one.outcome == Verdict::Decided && one.result.is_none() {
                true => self.open.insert(one.seq),
                false => self.open.remove(&one.seq),
            };
        }
        // What has not ended by then never will: decisions about queues have no end.
        while self.open.len() > OPEN_MAX {
            self.open.pop_first();
        }
        self.decided = news
            .decisions
            .last()
            .map(|one| one.seq)
            .max(self.decided)
            .or(Some(0));
        self.tell("decisions", &news).await
    }

    fn decisions(&self, broker: &Broker, after: Option<u64>, limit: usize) -> Result<Decisions, Ended> {
        let group = self.group.as_ref().map(|wish| wish.group.as_str());
        Ok(decisions::list(
            broker,
            &self.visibility(broker)?,
            group,
            after,
            limit,
        ))
    }

    async fn tell(&self, name: &str, document: &impl Serialize) -> Result<(), Ended> {
        self.send(name, &written(document)).await
    }

    async fn send(&self, name: &str, text: &str) -> Result<(), Ended> {
        let event = Event::default().event(name).data(text);
        self.to_reader.send(event).await.map_err(|_| Ended)
    }
}

fn written(document: &impl Serialize) -> String {
    // Documents of this API are structs of numbers, texts and lists, which can always be written.
    serde_json::to_string(document).unwrap_or_default()
}
