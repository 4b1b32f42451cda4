//! One shard on one node: a standby that follows the journal, the owner once it is assigned, and a standby again.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::cursor::Cursor;
use anabranch_core::ids::{LogId, Lsn, Now};
use anabranch_core::meta::Command;
use anabranch_engine::Engine;
use anabranch_upstream::Failure;
use anabranch_upstream::journal::{Contents, Error, Follower, StateTopic, Writer};
use anabranch_upstream::logs::{Logs, Sizes};
use anabranch_upstream::nodes::View;
use anabranch_wire::ErrorCode;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::instance::{Instance, recover};
use super::{Auth, Context, Shard, locks, mirror, topics, truncation, writing};
use crate::backend::sockets::Sockets;
use crate::broker::BrokerJournal;
use crate::broker::EngineHost;
use crate::broker::background;
use crate::support::clock::Clock;
use crate::support::durable::Durable;

/// The pause after a failed attempt to take over.
const RETRY: Duration = Duration::from_millis(250);

/// How long a takeover waits for Kafka at one step before it starts again.
const PATIENCE: Duration = Duration::from_secs(15);

/// Added to the members' first sessions if the former owner may be frozen. Clients need up to 70 s to leave it.
/// It ends early for a member whose client joins again as a new member.
const FROZEN_OWNER_GRACE_MS: u64 = 45_000;

/// After a start without state, members of a lost journal may fetch slices for so long.
const LOST_JOURNAL_TIME: Duration = Duration::from_secs(300);

/// Fetches in flight to Kafka at most, per shard.
const READS_MAX: usize = 256;

/// The owner's broker, and the task that writes its journal and returns why it has ended.
struct Owner {
    instance: Instance,
    writing: JoinHandle<String>,
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.writing.abort();
    }
}

pub(super) struct Supervisor {
    node: Arc<Context>,
    index: u16,
    sockets: Sockets,
    standby: Option<Instance>,
    owns: watch::Sender<bool>,
    /// An assignment counts only if it was confirmed after this node last lost the shard.
    lost_at: Option<Instant>,
    has_followed: bool,
}

impl Supervisor {
    pub(super) fn new(node: Arc<Context>, index: u16, sockets: Sockets, owns: watch::Sender<bool>) -> Self {
        Self {
            node,
            index,
            sockets,
            standby: None,
            owns,
            lost_at: None,
            has_followed: false,
        }
    }

    /// Runs the shard until the node stops.
    pub(super) async fn run(mut self) {
        let (mut stop, mut warned_at) = (self.node.stop.subscribe(), Instant::now());
        let mut state = Contents::default();
        loop {
            if self.standby.is_none()
                && let Err(why) = self.stand_by(&state)
            {
                self.node.fatal.send_replace(Some(why));
                return;
            }
            let taken = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                taken = self.take_over() => taken,
            };
            match taken {
                Ok(owner) => state.snapshot = Some(self.own(owner).await.into()),
                Err(error) if !error.is_transient() && !self.has_followed => {
                    let topic = self.node.config.state_topic();
                    self.node.fatal.send_replace(Some(match error {
                        Error::Unusable(why) => why,
                        error => format!(
                            "cannot use the topic {topic}: {error}; `anabranch doctor` checks the rights"
                        ),
                    }));
                    return;
                }
                Err(error) => {
                    if warned_at.elapsed() >= PATIENCE {
                        tracing::warn!(
                            shard = self.index,
                            "cannot use the state in Kafka, trying again: {error}"
                        );
                        warned_at = Instant::now();
                    }
                    sleep(RETRY).await;
                }
            }
        }
    }

    fn logs(&self, is_owner: bool) -> Arc<Logs> {
        let (config, directory) = (&self.node.config, &self.sockets.config.data_dir);
        let disk_bytes = match is_owner && config.disk_bytes > 0 {
            // A failure shows when the file is created.
            true => std::fs::create_dir_all(directory)
                .ok()
                .and_then(|()| rustix::fs::statvfs(directory).ok())
                .map_or(config.disk_bytes, |disk| {
                    config
                        .disk_bytes
                        .min(disk.f_bavail.saturating_mul(disk.f_frsize) / 2)
                }),
            false => 0,
        } / u64::from(config.shards);
        let sizes = Sizes {
            memory_bytes: config.cache_bytes / usize::from(config.shards),
            disk: (disk_bytes > 0).then(|| (directory.clone(), disk_bytes)),
            bytes_per_second: config.bytes_per_second,
        };
        Logs::new(self.node.cluster.separate(READS_MAX), &sizes)
    }

    fn shard(&self, is_owner: bool, engine: Engine<BrokerJournal>, logs: Arc<Logs>) -> Shard {
        let shared = self.sockets.shared(match is_owner {
            true => Durable::leased(),
            // What a standby changes in its copy of the state is never written.
            false => Durable::new(Lsn(u64::MAX)),
        });
        Shard {
            host: Arc::new(EngineHost::new(
                engine,
                shared,
                Clock::new(),
                &self.sockets.config.data_dir,
            )),
            node: Arc::clone(&self.node),
            index: self.index,
            is_owner,
            logs,
            locks: locks::Locks::new(&self.node.cluster),
            topics: topics::Directory::default(),
            distrusts_slices_until: None,
            session_grace_ms: 0,
        }
    }

    /// Serves as a standby, with the users and ACLs of this state.
    fn stand_by(&mut self, state: &Contents) -> Result<(), String> {
        let clock = Clock::new();
        let empty = Contents::default();
        let state = if self.node.config.auth == Auth::Service {
            state
        } else {
            &empty
        };
        let engine = recover(
            &self.node,
            &self.sockets.config,
            state,
            clock.now(),
            Arc::default(),
        )?;
        let instance = Instance::new(&self.sockets, self.shard(false, engine, self.logs(false)));
        self.standby.insert(instance).serve(&self.sockets);
        Ok(())
    }

    fn is_assigned(&self, view: &View) -> bool {
        view.confirmed_at > self.lost_at
            && view
                .placement
                .owner(self.index)
                .is_some_and(|owner| owner.id == self.node.id)
    }

    /// Follows the journal until the shard is assigned to this node, and claims it.
    async fn take_over(&mut self) -> Result<Owner, Error> {
        let (config, cluster) = (&self.node.config, self.node.cluster.separate(4));
        let topic = StateTopic::find_or_create(&cluster, &config.state_topic(), config.shards).await?;
        let mut follower = Follower::open(cluster, topic, self.index).await?;
        let (mut view, mut read_at, mut seen) = (self.node.view.clone(), Instant::now(), None);
        loop {
            self.follow_security(follower.contents(), &mut seen)?;
            let assigned = async { view.wait_for(|view| self.is_assigned(view)).await.is_ok() };
            let read = tokio::select! {
                biased;
                true = assigned => None,
                read = follower.read(500) => Some(read),
            };
            let error = match read {
                Some(Ok(())) => {
                    (read_at, self.has_followed) = (Instant::now(), true);
                    continue;
                }
                Some(Err(error)) => error,
                None => {
                    follower.await_release().await;
                    let before = follower.contents();
                    let may_be_frozen = before.is_leased && before.claimant != Some(self.node.id);
                    match follower.claim(self.node.id).await {
                        Ok(writer) => {
                            return self.start_owner(follower.contents(), writer, may_be_frozen).await;
                        }
                        Err(error) => error,
                    }
                }
            };
            if error == Error::Deposed {
                self.lost_at = Some(Instant::now());
            }
            // The owner has trimmed what was not read yet.
            let is_behind = error == Error::Request(Failure::Rejected(ErrorCode::OffsetOutOfRange));
            if is_behind || !error.is_transient() || read_at.elapsed() > PATIENCE {
                return Err(error);
            }
            sleep(RETRY).await;
        }
    }

    /// Restarts the standby if its users or ACLs are outdated. `seen` is the snapshot and the entries that it has.
    fn follow_security(
        &mut self,
        state: &Contents,
        seen: &mut Option<(Option<bytes::Bytes>, usize)>,
    ) -> Result<(), Error> {
        if self.node.config.auth != Auth::Service {
            return Ok(());
        }
        let is_security = |entry: &bytes::Bytes| matches!(Command::decode(entry), Ok(Command::Security(_)));
        let before = seen.replace((state.snapshot.clone(), state.entries.len()));
        let news = before
            .filter(|(snapshot, _)| *snapshot == state.snapshot)
            .and_then(|(_, count)| state.entries.get(count..));
        if news.is_none_or(|news| news.iter().any(is_security)) {
            self.stand_by(state).map_err(Error::Unusable)?;
        }
        Ok(())
    }

    async fn start_owner(
        &mut self,
        state: &Contents,
        writer: Writer,
        may_be_frozen: bool,
    ) -> Result<Owner, Error> {
        let clock = Clock::new();
        let grace_ms = if may_be_frozen { FROZEN_OWNER_GRACE_MS } else { 0 };
        let sessions_from = Now {
            mono_ms: grace_ms,
            ..clock.now()
        };
        let queue = Arc::default();
        let mut engine = recover(
            &self.node,
            &self.sockets.config,
            state,
            sessions_from,
            Arc::clone(&queue),
        )
        .map_err(Error::Unusable)?;
        self.has_followed = true;
        let logs = self.logs(true);
        let unknown = observe_logs(&mut engine, &logs).await;
        // The members' sessions run from here, however long Kafka took.
        let mut shard = self.shard(true, engine, Arc::clone(&logs));
        shard.session_grace_ms = grace_ms;
        if state.snapshot.is_none() && state.entries.is_empty() {
            shard.distrusts_slices_until = Some(Instant::now() + LOST_JOURNAL_TIME);
        }
        let instance = Instance::new(&self.sockets, shard);
        let broker = Arc::clone(&instance.broker);
        logs.observe_with(Box::new(topics::Observer(Arc::downgrade(&broker))));
        broker.chore(Engine::note_retention_clock);
        broker.chore(Engine::resume_slices);
        for log in unknown {
            truncation::end_splits(&broker, log);
        }
        let mut owner = Owner {
            writing: tokio::spawn(writing::run(
                Arc::clone(&broker),
                queue,
                writer,
                state.stored_bytes,
            )),
            instance,
        };
        if broker.shared.durable.reached(Lsn(1)).await.is_err() {
            self.lost_at = Some(Instant::now());
            return Err(Error::Deposed);
        }
        locks::resume(&broker).await;
        let fetcher = Arc::clone(&broker);
        owner.instance.tasks.extend([
            tokio::spawn(async move {
                logs.run().await;
                fetcher.fail("the task that reads from Kafka has failed".to_owned());
            }),
            tokio::spawn(topics::watch_bounds(Arc::clone(&broker))),
            tokio::spawn(topics::watch_topics(Arc::clone(&broker))),
            tokio::spawn(mirror::watch_given_back(Arc::clone(&broker))),
        ]);
        owner.instance.tasks.extend(background::spawn_for_groups(&broker));
        Ok(owner)
    }

    /// Serves until the shard is lost or handed over. Returns a snapshot of its last state.
    async fn own(&mut self, mut owner: Owner) -> Vec<u8> {
        self.standby = None;
        owner.instance.serve(&self.sockets);
        self.owns.send_replace(true);
        tracing::info!(shard = self.index, "this node is the owner");
        let broker = Arc::clone(&owner.instance.broker);
        let (mut view, mut stop) = (self.node.view.clone(), self.node.stop.subscribe());
        let is_moved = |view: &View| {
            view.placement
                .owner(self.index)
                .is_some_and(|owner| owner.id != self.node.id)
        };
        let lost = tokio::select! {
            biased;
            why = &mut owner.writing => Some(why.unwrap_or_else(|error| error.to_string())),
            why = broker.failed() => Some(why),
            Ok(()) = async { view.wait_for(is_moved).await.map(drop) } => None,
            _ = async { stop.wait_for(|stop| *stop).await.map(drop) } => None,
        };
        self.owns.send_replace(false);
        match lost {
            Some(why) => tracing::warn!(shard = self.index, "this node is no longer the owner: {why}"),
            None => {
                owner.instance.drain().await;
                let _ = tokio::time::timeout(Duration::from_secs(3), &mut owner.writing).await;
                tracing::info!(shard = self.index, "this node has handed the shard over");
            }
        }
        drop(owner);
        self.lost_at = Some(Instant::now());
        broker.with(|core| core.node().snapshot())
    }
}

/// Learns the bounds of all logs. Returns the split ones whose bounds stay unknown: their cursors cannot be recovered.
async fn observe_logs(engine: &mut Engine<BrokerJournal>, logs: &Logs) -> Vec<LogId> {
    let node = engine.node();
    node.topics()
        .for_each(|topic| topics::register(logs, topic, 0, |_| None));
    let cursors = node.groups().groups().values().flat_map(|group| &group.cursors);
    let split = cursors.filter(|(_, cursor)| matches!(cursor, Cursor::Divided(_)));
    let split: Vec<LogId> = split
        .filter_map(|((topic, index), _)| node.topic_by_id(*topic)?.log(*index))
        .collect();
    let (began, mut asked) = (Instant::now(), logs.list(false));
    loop {
        let results = logs.refresh(&asked).await;
        asked = split
            .iter()
            .copied()
            .filter(|log| logs.bounds(*log).is_none())
            .collect();
        let is_deleted =
            |log| results.get(log) == Some(&Err(Failure::Rejected(ErrorCode::UnknownTopicOrPartition)));
        if asked.iter().all(is_deleted) || began.elapsed() > PATIENCE {
            break;
        }
        sleep(RETRY).await;
    }
    for log in logs.list(false) {
        engine.observe_at_start(log, logs.bounds(log).unwrap_or(topics::UNKNOWN_BOUNDS));
    }
    asked.sort_unstable();
    asked.dedup();
    asked
}
