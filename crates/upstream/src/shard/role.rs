//! The roles of a shard on one node.
//!
//! ```text
//! Opening -> Standby -assigned-> Claiming -> Recovering -> Owner -moved or stopped-> Draining
//!    ^                                                       | lost                     |
//!    '------------------- also after any error --------------+--------------------------'
//! ```

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::cursor::Cursor;
use anabranch_core::ids::Lsn;
use anabranch_core::log::ObservedBounds;
use anabranch_core::node::{Node, Options};
use anabranch_engine::Recovery;
use anabranch_store::Replay;
use anabranch_wire::ErrorCode;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::split_bounds::Unreported;
use super::spread::{self, Seat};
use super::{
    FIRST_WRITE, Host, Settings, Shard, ShardState, data_format, group_lock, group_settings, lease, offsets,
    session_grace, share_locks, topics,
};
use crate::Failure;
use crate::directory::Profile;
use crate::journal::{Contents, Error, Follower, Kind, StateTopic, Writer};
use crate::kafka::{Mutant, Runtime, unless};
use crate::logs::{Logs, Sizes};
use crate::nodes::{self, SESSION, View, Witness};

/// The pause after a failed attempt to take over.
pub(super) const RETRY: Duration = Duration::from_millis(250);

/// How long a takeover waits for Kafka at one step before it starts again.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);

/// How long an owner that hands over waits for its clients' requests in flight, and then for its mirrors.
const DRAIN_TIME: Duration = Duration::from_secs(1);

/// How long it waits for the requests if no other node waits for its shard.
const LAST_DRAIN_TIME: Duration = Duration::from_secs(8);

/// After a start without state, members of a lost journal may fetch slices for so long.
const LOST_JOURNAL_TIME: Duration = Duration::from_secs(300);

/// Starts and stops the brokers of a shard's roles. An error says why the state cannot be served.
pub trait Driver {
    /// The owner's broker.
    type Host: Host;
    /// Serves as a standby. `journal` is `None` while the journal is not open.
    fn stand_by(&mut self, journal: Option<&Contents>) -> Result<(), String>;
    /// Reports that the claim at offset `term` holds and that no former owner has a lease. Returns the options of
    /// the new engine and the sizes of its cache.
    fn claimed(&mut self, term: i64) -> (Options, Sizes);
    /// Creates the owner's broker, without clients. The sessions of its members begin after the grace.
    fn open(&mut self, replayed: Recovery, state: &Arc<ShardState>) -> Result<Self::Host, String>;
    /// Gives the clients to the owner, and starts its timers and its planner.
    fn serve(&mut self);
    /// Accepts no further request, and waits for those in flight.
    fn drain(&mut self) -> impl Future<Output = ()> + Send;
    /// Returns what the node announces in a directory.
    fn profile(&self) -> Profile {
        Profile::default()
    }
}

enum Role<H: Host> {
    /// Reads the journal up to its end.
    Opening,
    Standby(Follower),
    /// Fences the former owner, and waits until its lease is over.
    Claiming(Follower),
    /// Replays the journal, learns the bounds of the logs, and locks the groups again. Has the session grace.
    Recovering(Contents, Writer, u64),
    Owner(Ownership<H>),
    /// Finishes requests, mirrors the last offsets, and releases the shard.
    Draining(Ownership<H>),
}

/// The owner's shard, with the tasks that write its journal and fill its cache.
struct Ownership<H: Host> {
    shard: Arc<Shard<H>>,
    writer: oneshot::Receiver<Result<(), String>>,
    fetcher: oneshot::Receiver<()>,
}

impl<H: Host> Drop for Ownership<H> {
    fn drop(&mut self) {
        self.writer.close();
        self.shard.lease.end();
        self.shard.host.close();
    }
}

struct Supervisor<'a, D> {
    driver: &'a mut D,
    /// With it the directory has given this node the shard, and the nodes' group has no say.
    seat: Option<Seat>,
    settings: Settings,
    runtime: Runtime,
    view: watch::Receiver<View>,
    /// An assignment counts only if it was confirmed after this node last lost the shard.
    lost_at: Option<Instant>,
    read_at: Instant,
    has_followed: bool,
    /// The other node that the view last showed as the owner.
    former_owner: Option<nodes::Node>,
    /// The state of an owner whose writes failed, until the journal proves to exist still.
    last_state: Option<Contents>,
    witness: Witness,
}

/// Runs a shard until `stop` is true.
///
/// # Errors
/// Why the node cannot continue without an operator.
pub async fn run(
    mut driver: impl Driver,
    settings: Settings,
    view: watch::Receiver<View>,
    stop: watch::Receiver<bool>,
) -> Result<(), String> {
    let topic = crate::directory::topic_name(&settings.deployment);
    supervise(&mut driver, settings, None, view, stop.clone()).await?;
    if *stop.borrow() || stop.has_changed().is_err() {
        return Ok(());
    }
    Err(format!(
        "the nodes of this deployment share the work, and its state is in the topic {topic}; remove the setting upstream.shards"
    ))
}

/// Runs a shard until `stop` is true, or its journal is retired.
pub(super) async fn supervise(
    driver: &mut impl Driver,
    settings: Settings,
    seat: Option<Seat>,
    view: watch::Receiver<View>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), String> {
    let (runtime, shard) = (settings.cluster.runtime.clone(), settings.index);
    let (mut role, mut warned_at) = (Role::Opening, runtime.now());
    let mut node = Supervisor {
        driver,
        seat,
        settings,
        runtime: runtime.clone(),
        view,
        lost_at: None,
        read_at: runtime.now(),
        has_followed: false,
        former_owner: None,
        last_state: None,
        witness: Witness::default(),
    };
    loop {
        let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
        let next = match role {
            Role::Opening => {
                node.driver.stand_by(None)?;
                unless(stopped, node.open()).await
            }
            Role::Standby(follower) if follower.contents().is_retired && node.seat.is_none() => None,
            Role::Standby(follower) => unless(stopped, node.follow(follower)).await,
            Role::Claiming(follower) => unless(stopped, node.claim(follower)).await,
            Role::Recovering(state, writer, grace_ms) => {
                unless(stopped, node.recover(state, writer, grace_ms)).await
            }
            Role::Owner(owner) => Some(Ok(node.own(owner, stopped).await)),
            Role::Draining(owner) => Some(Ok(node.hand_over(owner).await)),
        };
        role = match next {
            None => return Ok(()),
            Some(Ok(role)) => role,
            Some(Err(Error::Unusable(why))) if !node.has_followed => return Err(why),
            Some(Err(error)) if !error.is_transient() && !node.has_followed => {
                let topic = &node.settings.state_topic;
                return Err(format!(
                    "cannot use the topic {topic}: {error}; `anabranch doctor` checks the rights"
                ));
            }
            Some(Err(error)) => {
                if runtime.now() >= warned_at + PATIENCE {
                    tracing::warn!(shard, "cannot use the state in Kafka, trying again: {error}");
                    warned_at = runtime.now();
                }
                runtime.wait(RETRY).await;
                Role::Opening
            }
        };
    }
}

type Next<D> = Result<Role<<D as Driver>::Host>, Error>;

impl<D: Driver> Supervisor<'_, D> {
    fn index(&self) -> u16 {
        self.seat.as_ref().map_or(self.settings.index, |seat| seat.shard)
    }

    async fn open(&mut self) -> Next<D> {
        if let Some(seat) = &self.seat {
            let follower = seat.directory.journal(seat.shard).await?;
            self.read_at = self.runtime.now();
            return Ok(Role::Standby(follower));
        }
        let (settings, cluster) = (&self.settings, self.settings.cluster.separate(4));
        let topic = StateTopic::find_or_create(&cluster, &settings.state_topic, settings.shards).await?;
        let follower = Follower::open(cluster, topic, settings.index).await?;
        self.read_at = self.runtime.now();
        Ok(Role::Standby(follower))
    }

    async fn follow(&mut self, mut follower: Follower) -> Next<D> {
        let is_seated = self.seat.is_some();
        self.last_state.take_if(|_| !follower.contents().is_unwritten());
        if !is_seated {
            self.driver
                .stand_by(self.last_state.as_ref().or(Some(follower.contents())))
                .map_err(Error::Unusable)?;
        }
        let Settings { index, node_id, .. } = self.settings;
        let view = self.view.clone();
        let owner = view.borrow().placement.owner(index).cloned();
        let owner = owner.filter(|owner| owner.id != node_id && !is_seated);
        let writer = owner.as_ref().map(|owner| owner.id);
        self.former_owner = owner.or(self.former_owner.take());
        let read = async {
            follower.read(500).await?;
            self.witness.check(&follower, writer, &[], &view).await;
            Ok::<_, Error>(())
        };
        let assigned = self.view.wait_for(|view| {
            view.confirmed_at > self.lost_at
                && (is_seated || view.placement.owner(index).is_some_and(|one| one.id == node_id))
        });
        let read = tokio::select! {
            biased;
            true = async { assigned.await.is_ok() } => return Ok(Role::Claiming(follower)),
            read = read => read,
        };
        if let Err(error) = read {
            return self.retry(follower, error).await;
        }
        (self.read_at, self.has_followed) = (self.runtime.now(), true);
        Ok(Role::Standby(follower))
    }

    async fn claim(&mut self, mut follower: Follower) -> Next<D> {
        follower.await_release().await;
        let before = follower.contents();
        let grace_ms = if before.claimant == Some(self.settings.node_id) {
            0
        } else {
            session_grace::after(&self.runtime, before, self.former_owner.as_ref()).await
        };
        let view = self.view.borrow().clone();
        let format = match (&self.seat, &self.last_state) {
            (Some(_), _) => before.data_format(),
            (None, Some(last)) => last.data_format(),
            (None, None) => data_format::for_claim(&self.settings, before, &view).await?,
        };
        match follower.claim_at(self.settings.node_id, format).await {
            Ok(mut writer) => {
                let mut journal = follower.contents().clone();
                self.restore(&mut journal, &mut writer).await?;
                Ok(Role::Recovering(journal, writer, grace_ms))
            }
            Err(error) => self.retry(follower, error).await,
        }
    }

    /// Copies the state of an owner that cannot write, unless another node may have a later one.
    fn keep_state(&mut self, shard: &Shard<D::Host>) {
        let recently = self.runtime.now().checked_sub(2 * SESSION);
        if self.seat.is_none() && recently.is_some_and(|at| shard.lease.was_sole_owner(at)) {
            let last = self.last_state.insert(Contents::default());
            last.snapshot = Some(shard.read(Node::snapshot).into());
            last.raise_data_format(shard.read(Node::data_format));
        }
    }

    /// Begins a journal that replaces a deleted one with the state that this node has kept.
    async fn restore(&mut self, journal: &mut Contents, writer: &mut Writer) -> Result<(), Error> {
        if journal.is_unwritten()
            && let Some(snapshot) = self.last_state.as_ref().and_then(|last| last.snapshot.clone())
        {
            let written = self
                .runtime
                .within(PATIENCE, writer.append(Kind::Snapshot, snapshot.clone()))
                .await;
            written.ok_or(Failure::Rejected(ErrorCode::RequestTimedOut))??;
            journal.snapshot = Some(snapshot);
            let topic = &self.settings.state_topic;
            tracing::warn!("the topic {topic} was deleted; this node has written its state to a new one");
        }
        self.last_state = None;
        Ok(())
    }

    /// Continues as a standby after a failed read or claim, unless the journal must be opened again.
    async fn retry(&mut self, follower: Follower, error: Error) -> Next<D> {
        if error == Error::Deposed {
            self.lose();
        }
        // The owner has trimmed what was not read yet.
        let is_behind = error == Error::Request(Failure::Rejected(ErrorCode::OffsetOutOfRange));
        if is_behind || !error.is_transient() || self.runtime.now() > self.read_at + PATIENCE {
            return Err(error);
        }
        self.runtime.wait(RETRY).await;
        Ok(Role::Standby(follower))
    }

    async fn recover(&mut self, journal: Contents, mut writer: Writer, grace_ms: u64) -> Next<D> {
        let ((options, sizes), runtime) = (self.driver.claimed(writer.term), &self.runtime);
        let mut replayed = replay(&self.settings, options, &journal).map_err(Error::Unusable)?;
        let tenure = match &self.seat {
            Some(seat) => Some(seat.begin(&mut writer, &mut replayed).await?),
            None => None,
        };
        let is_new = journal.snapshot.is_none() && journal.entries.is_empty();
        let state = Arc::new(ShardState {
            session_grace_ms: grace_ms,
            tenure,
            distrusts_slices_until: is_new.then(|| runtime.now() + LOST_JOURNAL_TIME),
            ..ShardState::new(&self.settings, &sizes)
        });
        let logs = Arc::clone(&state.logs);
        let mut unreported = register_logs(replayed.node(), &logs);
        unreported
            .ask(&self.settings.cluster, &logs, &logs.list(false))
            .await;
        // The members' sessions run from here, however long Kafka took.
        let shard = state.on(self.driver.open(replayed, &state).map_err(Error::Unusable)?);
        self.has_followed = true;
        let unknown_bounds = runtime
            .breaks(Mutant::UnknownEndIsZero)
            .then(ObservedBounds::default);
        shard.host.with(|core| {
            for log in logs.list(false) {
                match logs.bounds(log).or(unknown_bounds) {
                    Some(bounds) => core.engine.observe_at_start(log, bounds),
                    None => core.engine.observe_unknown_at_start(log),
                }
            }
            // From here on, every response that shows state waits for the lease.
            let journaled = |update: &mut anabranch_engine::Update<'_, _>| {
                update.node_mut().journaled(FIRST_WRITE, Vec::new());
            };
            core.outcomes.push(core.engine.update(core.now, journaled).1);
            core.outcomes.push(core.engine.note_retention_clock(core.now));
            core.outcomes.push(core.engine.resume_slices(core.now));
            if grace_ms > 0 {
                // The engine was opened with all its timers after the grace, which is meant only for sessions.
                let ids = core.node().shares().groups().keys().cloned().collect();
                core.share(|shares| shares.recover_arrived(&ids, grace_ms));
            }
            unreported.end(&shard, core);
        });
        let observed = Arc::new(shard.clone());
        logs.observe_with(Box::new(topics::Observer(Arc::downgrade(&observed))));
        let mut owner = Ownership {
            shard: observed,
            writer: runtime.spawn(lease::write(
                shard.clone(),
                writer,
                journal.stored_bytes,
                self.view.clone(),
            )),
            fetcher: runtime.spawn(logs.run()),
        };
        let resumed = async {
            shard.lease.covers(FIRST_WRITE).await.ok()?;
            group_lock::resume(&shard, |_| true, grace_ms).await;
            Some(())
        };
        if unless(&mut owner.writer, resumed).await.flatten().is_none() {
            self.lose();
            return Err(Error::Deposed);
        }
        share_locks::resume(&shard, |_| true);
        group_settings::follow(&shard);
        shard.spawn(topics::watch_bounds(shard.clone()));
        shard.spawn(topics::watch_topics(shard.clone()));
        shard.spawn(offsets::watch_given_back(shard.clone()));
        Ok(Role::Owner(owner))
    }

    async fn own(&mut self, mut owner: Ownership<D::Host>, stopped: impl Future) -> Role<D::Host> {
        let (index, node_id, is_seated) = (self.index(), self.settings.node_id, self.seat.is_some());
        spread::start(&owner.shard);
        owner
            .shard
            .spawn(super::suspension::keep_locked(Shard::clone(&owner.shard)));
        self.driver.serve();
        tracing::info!(shard = index, "this node is the owner");
        let is_moved =
            |view: &View| !is_seated && view.placement.owner(index).is_some_and(|one| one.id != node_id);
        let is_over = |view: &View| is_moved(view) || !view.has_node(node_id);
        let why = tokio::select! {
            biased;
            ended = &mut owner.writer => match ended {
                Ok(Err(why)) => {
                    self.keep_state(&owner.shard);
                    why
                }
                _ => "its writer has failed".to_owned(),
            },
            _ = &mut owner.fetcher => "the task that reads from Kafka has failed".to_owned(),
            why = owner.shard.host.failed() => why,
            Ok(is_member) = async { self.view.wait_for(is_over).await.map(|view| view.has_node(node_id)) } => {
                if is_member {
                    return Role::Draining(owner);
                }
                "it has left the nodes' group".to_owned()
            }
            _ = stopped => return Role::Draining(owner),
        };
        tracing::warn!(shard = index, "this node is no longer the owner: {why}");
        self.lose()
    }

    async fn hand_over(&mut self, mut owner: Ownership<D::Host>) -> Role<D::Host> {
        let is_awaited = self.seat.is_none() && self.view.borrow().placement.nodes.len() > 1;
        let time = if is_awaited { DRAIN_TIME } else { LAST_DRAIN_TIME };
        self.runtime.within(time, self.driver.drain()).await;
        self.runtime.within(DRAIN_TIME, owner.shard.locks.flush()).await;
        self.runtime
            .within(DRAIN_TIME, owner.shard.share_locks.flush())
            .await;
        owner.shard.host.close();
        owner.shard.lease.end();
        self.runtime.within(3 * DRAIN_TIME, &mut owner.writer).await;
        tracing::info!(shard = self.index(), "this node has handed the shard over");
        self.lose()
    }

    fn lose(&mut self) -> Role<D::Host> {
        self.lost_at = Some(self.runtime.now());
        Role::Opening
    }
}

/// Replays a journal.
///
/// # Errors
/// The options are invalid, or the state cannot be read.
pub fn replay(settings: &Settings, mut options: Options, journal: &Contents) -> Result<Recovery, String> {
    // Members gather while the placeholder waits for Kafka's own delay.
    let delay = options.configs.entry("group.initial.rebalance.delay.ms".into());
    delay.or_insert_with(|| "0".to_owned());
    let mut state = Recovery::new(options).map_err(|refused| refused.to_string())?;
    let unreadable = |error| format!("the state in {} cannot be read: {error}", settings.state_topic);
    if let Some(snapshot) = &journal.snapshot {
        state.snapshot(snapshot).map_err(unreadable)?;
    }
    for entry in &journal.entries {
        state.state(Lsn(0), entry).map_err(unreadable)?;
    }
    state.set_data_format(journal.data_format());
    Ok(state)
}

/// Adds all partitions of the state to `logs`, and returns the split ones.
fn register_logs(node: &Node, logs: &Logs) -> Unreported {
    node.topics()
        .for_each(|topic| topics::register(logs, topic, 0, |_| None));
    let cursors = node.groups().groups().values().flat_map(|group| &group.cursors);
    let split = cursors.filter(|(_, cursor)| matches!(cursor, Cursor::Divided(_)));
    Unreported::of(node, split.map(|(key, _)| *key))
}
