//! What the server is to a node's shard: an engine behind a lock, and the steps of a request.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use anabranch_core::ids::{LogId, Lsn, Now};
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::Options;
use anabranch_engine::journal::Appender;
use anabranch_engine::{Engine, GroupClock, Recovery};
use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::journal::Contents;
use anabranch_upstream::kafka::Kafka;
use anabranch_upstream::logs::Sizes;
use anabranch_upstream::nodes::View;
use anabranch_upstream::shard::spread::{self, Peers, Stay};
use anabranch_upstream::shard::{Driver, Host, Locked, Settings, Shard, ShardState, topics};
use tokio::sync::watch;

use super::Group;
use super::world::{Link, lock};

type Journal = Arc<dyn Appender + Send + Sync>;

/// One process.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) link: Link,
    pub(super) view: watch::Sender<View>,
    pub(super) spreading: watch::Sender<BTreeSet<i32>>,
    pub(super) stop: watch::Sender<bool>,
    pub(super) exit: Arc<Mutex<Option<Result<(), String>>>>,
    opened: Option<Shard<Handle>>,
    serving: Arc<Mutex<Option<Shard<Handle>>>>,
}

impl Process {
    pub(super) fn start(link: Link) -> Self {
        let settings = Settings {
            cluster: Cluster::modelled(Arc::new(link.clone())),
            deployment: "simulated".to_owned(),
            state_topic: "_anabranch.simulated.state".to_owned(),
            node_id: link.node,
            index: 0,
            shards: 1,
            snapshot_after_bytes: 3_000,
        };
        let process = Self {
            link,
            view: watch::Sender::default(),
            spreading: watch::Sender::default(),
            stop: watch::Sender::default(),
            exit: Arc::default(),
            opened: None,
            serving: Arc::default(),
        };
        let peers = Peers {
            view: process.view.subscribe(),
            spreading: process.spreading.subscribe(),
            return_time: std::time::Duration::ZERO,
        };
        let run = spread::run(
            process.clone(),
            settings,
            peers,
            process.stop.subscribe(),
            watch::Sender::default(),
        );
        let exit = Arc::clone(&process.exit);
        process.link.spawn(Box::pin(async move {
            let result = run.await;
            *lock(&exit) = Some(result);
        }));
        process
    }

    pub(super) fn shard(&self) -> Option<Shard<Handle>> {
        lock(&self.serving).clone()
    }
}

fn engine_time(link: &Link) -> Now {
    let mono_ms = link.world().now_ms;
    Now {
        mono_ms,
        wall_ms: mono_ms as i64,
    }
}

impl Driver for Process {
    type Host = Handle;

    fn stand_by(&mut self, _: Option<&Contents>) -> Result<(), String> {
        *lock(&self.serving) = None;
        Ok(())
    }

    fn claimed(&mut self, _: i64) -> (Options, Sizes) {
        (
            Options::default(),
            Sizes {
                memory_bytes: 1 << 20,
                disk: None,
                bytes_per_second: 0,
            },
        )
    }

    fn open(&mut self, replayed: Recovery, state: &Arc<ShardState>) -> Result<Handle, String> {
        let engine =
            replayed.finish_without_store(engine_time(&self.link), Arc::clone(&state.queue) as Journal);
        let host = Handle {
            link: self.link.clone(),
            core: Arc::new(Mutex::new((engine, GroupClock::starting_at(Lsn(0))))),
            committed: watch::Sender::default(),
        };
        self.opened = Some(state.on(host.clone()));
        Ok(host)
    }

    fn serve(&mut self) {
        *lock(&self.serving) = self.opened.take();
    }

    async fn drain(&mut self) {
        *lock(&self.serving) = None;
    }
}

#[derive(Clone)]
pub(super) struct Handle {
    pub(super) link: Link,
    core: Arc<Mutex<(Engine<Journal>, GroupClock)>>,
    committed: watch::Sender<Lsn>,
}

impl Host for Handle {
    type Journal = Journal;

    fn with<T>(&self, work: impl FnOnce(&mut Locked<'_, Journal>) -> T) -> T {
        let (engine, group_clock) = &mut *lock(&self.core);
        work(&mut Locked {
            engine,
            group_clock,
            now: engine_time(&self.link),
            outcomes: &mut Vec::new(),
        })
    }

    fn committed(&self, upto: Lsn) {
        self.with(|core| core.group_clock.committed(upto, core.now.mono_ms));
        self.committed.send_replace(upto);
    }

    fn forget_scans(&self, _: LogId) {}

    fn forget_counts(&self, _: LogId) {}

    async fn failed(&self) -> String {
        std::future::pending().await
    }

    fn close(&self) {}
}

/// Waits until a response may leave.
async fn acknowledged(shard: &Shard<Handle>, after: Lsn) -> Option<()> {
    let mut committed = shard.host.committed.subscribe();
    committed
        .wait_for(|upto| *upto >= after && shard.lease.holds())
        .await
        .ok()
        .map(drop)
}

/// Moves a share group's position on by one, and returns it.
pub(super) async fn advance(shard: Shard<Handle>, group: Group) -> Option<i64> {
    let stay = match shard.tenure() {
        Some(tenure) => tenure.enter(std::slice::from_ref(&group.id)).await.ok()?,
        None => Stay::default(),
    };
    let work = async {
        let missing = topics::missing(&shard, group.topics.iter().map(String::as_str));
        topics::adopt(&shard, &missing).await.ok()?;
        spread::admit(&shard, &group.id, &group.topics, group.is_tied)
            .await
            .ok()?;
        // A real request asks Kafka here.
        shard.host.link.pause(shard.host.link.between(0, 40)).await;
        shard.host.with(|core| {
            let found = core.engine.node().shares().groups().get(&group.id);
            let next = 1 + found
                .and_then(|found| found.positions().next())
                .map_or(0, |(_, position)| position.start());
            let (reset, outcome) = core.engine.share(core.now, |shares| {
                shares.prepare_reset(&group.id)?;
                group
                    .topics
                    .iter()
                    .try_for_each(|topic| shares.reset(&group.id, topic, 0, next))
            });
            reset.ok().map(|()| (next, outcome.after))
        })
    };
    let (position, after) = stay.run(Box::pin(work)).await??;
    acknowledged(&shard, after).await.map(|()| position)
}

/// Gives a group a setting, or removes it.
pub(super) async fn configure(shard: Shard<Handle>, group: String, is_set: bool) -> Option<()> {
    let configs = is_set
        .then(|| ("elastic.mode".to_owned(), "off".to_owned()))
        .into_iter()
        .collect();
    let command = Command::SetConfigs {
        resource: Resource::Group(group),
        configs,
    };
    let after = shard.host.with(|core| {
        core.engine
            .update(core.now, |update| update.run(vec![command]))
            .1
            .after
    });
    spread::publish_settings(&shard).await.then_some(())?;
    acknowledged(&shard, after).await
}
