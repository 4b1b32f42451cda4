//! A node that shares the work of its deployment, by the [directory].
//!
//! Each node owns one shard, so it has one engine, one cache and one set of ports. Shards do not move between nodes:
//! topics and groups move between shards, with their state.
//!
//! ```text
//! journal A --stop serving, copy--> transfer in the directory --apply, make durable--> journal B --> serve
//! ```
//!
//! The table says at every moment which one of the three has a group's state. Copies in the others are void.
//!
//! | file | what it owns |
//! |---|---|
//! | here | the way from one owner with standbys to a shard on every node |
//! | `import` | moving the state from the state topic to the directory, once |
//! | `tenure`, `stay` | what an owner may serve; ending the requests and tasks of a group that leaves |
//! | `requests` | placing the topics and groups that clients name |
//! | `upkeep`, `traffic` | keeping the table true; measuring the topics |
//! | `ties`, `suspects` | which topics a group needs in its shard |
//! | `fitness` | whether this node gets work; giving it away before a stop |
//! | `departures`, `moves` | when to move; how |
//! | `standby` | following the next journal, and emptying it when its node is gone |
//! | `settings` | settings, users, ACLs and quotas |

mod departures;
mod fitness;
mod import;
mod moves;
mod requests;
mod settings;
mod standby;
mod stay;
mod suspects;
mod tenure;
mod ties;
mod traffic;
mod upkeep;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

pub use import::check_successor;
pub(super) use requests::admit_early;
pub use requests::{admit, gather, moved_during, place_topics};
pub use settings::{Decide, change_settings, refresh_settings};
pub use stay::Stay;
pub(super) use suspects::note_members;
pub(super) use tenure::Seat;
pub use tenure::{Location, Tenure};
pub(super) use upkeep::start;

use super::role::{self, PATIENCE, RETRY};
use super::{Driver, Settings};
use crate::directory::table::{Change, Phase, ShardEntry, Table};
use crate::directory::{self, Directory, rules};
use crate::journal::{Contents, Error, Medium, Partition, StateTopic};
use crate::kafka::unless;
use crate::nodes::View;

/// Begins the state topic of a deployment whose first node could spread. For the journal it is void.
const BORN_SPREADING: &[u8] = b"spreads";

/// The pause before a node tries again to create the directory's topic.
const CREATE_INTERVAL: Duration = Duration::from_secs(30);

/// How a deployment divides its work.
#[derive(Clone, Default)]
pub enum Layout {
    /// The node does not know yet, or the layout is changing.
    #[default]
    Undecided,
    /// The nodes' group assigns the shards of the state topic.
    Fixed,
    /// Every node has a shard of this directory.
    Spread(Arc<Directory>),
}

/// What a node knows of the others.
#[derive(Clone)]
pub struct Peers {
    /// See [`Membership::view`](crate::nodes::Membership::view).
    pub view: watch::Receiver<View>,
    /// See [`Membership::offer_spreading`](crate::nodes::Membership::offer_spreading).
    pub spreading: watch::Receiver<BTreeSet<i32>>,
    /// How long a node that cannot spread may be away before the others begin without it.
    pub return_time: Duration,
}

async fn stopped(mut stop: watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await.map(drop);
}

/// Runs a node until `stop` is true. It works as [`super::run`] does until the deployment has two nodes, and all can
/// spread. From then on the deployment has a directory, for good. `settings` must be those of shard 0 of 1.
///
/// # Errors
/// Why the node cannot continue without an operator.
pub async fn run(
    mut driver: impl Driver,
    settings: Settings,
    peers: Peers,
    stop: watch::Receiver<bool>,
    layout: watch::Sender<Layout>,
) -> Result<(), String> {
    let (settings, view) = (&settings, &peers.view);
    driver.stand_by(None)?;
    let open = || persist(settings, || Directory::open(settings, view.clone()));
    let Some(found) = unless(stopped(stop.clone()), open()).await else {
        return Ok(());
    };
    let directory = match found.ok().flatten().filter(|found| found.table().version > 0) {
        Some(directory) => directory,
        None => {
            let begun = persist(settings, || is_born_spreading(settings));
            let Some(begun) = unless(stopped(stop.clone()), begun).await else {
                return Ok(());
            };
            // The roles report an unusable state topic.
            let end = unless(
                stopped(stop.clone()),
                await_spreading(settings, peers.clone(), begun == Ok(true), &layout),
            );
            supervise_until(&mut driver, settings, None, view, end).await?;
            layout.send_replace(Layout::Undecided);
            let reopened = async {
                // Kafka's brokers hear of a new topic one by one.
                let deadline = settings.cluster.runtime.now() + PATIENCE / 3;
                while settings.cluster.runtime.now() < deadline && matches!(open().await, Ok(None)) {
                    settings.cluster.runtime.wait(RETRY).await;
                }
                open().await?.ok_or_else(|| directory::deleted(settings))
            };
            match unless(stopped(stop.clone()), reopened).await {
                Some(directory) => directory?,
                None => return Ok(()),
            }
        }
    };
    layout.send_replace(Layout::Spread(Arc::clone(&directory)));
    let followed = Arc::clone(&directory);
    let follower = directory.runtime.spawn(async move { followed.follow().await });
    let renewed = Arc::clone(&directory);
    let _snapshots = directory
        .runtime
        .spawn(async move { renewed.renew_snapshots().await });
    tokio::select! {
        biased;
        why = follower => Err(why.unwrap_or_else(|_| "the task that reads the directory has failed".to_owned())),
        served = Box::pin(serve(&mut driver, &directory, stop)) => served,
    }
}

/// Runs a shard's roles until `end` comes, or its journal is retired.
async fn supervise_until(
    driver: &mut impl Driver,
    settings: &Settings,
    seat: Option<Seat>,
    view: &watch::Receiver<View>,
    end: impl Future,
) -> Result<(), String> {
    let (stop, is_stopped) = watch::channel(false);
    let mut roles = Box::pin(role::supervise(
        driver,
        settings.clone(),
        seat,
        view.clone(),
        is_stopped,
    ));
    if let Some(ended) = unless(end, &mut roles).await {
        return ended;
    }
    stop.send_replace(true);
    roles.await
}

/// Repeats a step while Kafka may recover.
async fn persist<T, F: Future<Output = Result<T, Error>>>(
    settings: &Settings,
    step: impl Fn() -> F,
) -> Result<T, String> {
    let runtime = &settings.cluster.runtime;
    let mut warned_at = runtime.now();
    loop {
        match step().await {
            Ok(done) => return Ok(done),
            Err(Error::Unusable(why)) => return Err(why),
            Err(error) if !error.is_transient() => {
                let topic = directory::topic_name(&settings.deployment);
                return Err(format!(
                    "cannot use the topic {topic}: {error}; `anabranch doctor` checks the rights"
                ));
            }
            Err(error) if runtime.now() >= warned_at + PATIENCE => {
                tracing::warn!("cannot use the state in Kafka, trying again: {error}");
                warned_at = runtime.now();
            }
            Err(_) => {}
        }
        runtime.wait(RETRY).await;
    }
}

/// Marks an empty state topic. Returns whether the topic still begins with the mark.
async fn is_born_spreading(settings: &Settings) -> Result<bool, Error> {
    let partition = Partition {
        cluster: Arc::clone(&settings.cluster),
        topic: StateTopic::find_or_create(&settings.cluster, &settings.state_topic, 1).await?,
        index: 0,
    };
    let (start, end) = partition.bounds().await?;
    if end == 0 {
        partition.append(BORN_SPREADING).await?;
    }
    let records = partition.read(start, 100).await?;
    Ok(records
        .first()
        .is_some_and(|(_, value)| value[..] == *BORN_SPREADING))
}

/// Resolves when this node owns the only shard, and is to retire its journal. That locks out the nodes that cannot spread.
/// Unless the deployment `is_born_spreading`, one of them may have left just before this node started.
async fn await_spreading(
    settings: &Settings,
    mut peers: Peers,
    is_born_spreading: bool,
    layout: &watch::Sender<Layout>,
) {
    let runtime = &settings.cluster.runtime;
    let mut time_left = if is_born_spreading {
        Duration::ZERO
    } else {
        peers.return_time
    };
    let (mut seen_at, mut failed_at, mut has_topic, mut is_announced) = (runtime.now(), None, false, false);
    while peers.view.changed().await.is_ok() {
        let placement = peers.view.borrow().placement.clone();
        let is_mixed = placement
            .nodes
            .iter()
            .any(|node| !peers.spreading.borrow().contains(&node.id));
        // No node can return during an outage of Kafka.
        let watched = (runtime.now() - seen_at).min(crate::nodes::SESSION);
        seen_at = runtime.now();
        time_left = if is_mixed {
            peers.return_time
        } else {
            time_left.saturating_sub(watched)
        };
        let could_spread = placement.nodes.len() > 1 && !is_mixed;
        let is_due = could_spread && time_left.is_zero();
        if !std::mem::replace(&mut is_announced, could_spread) && could_spread && !is_due {
            tracing::info!(
                "the nodes begin to share the work within {} s (upstream.spread.delay.ms); after that no node with upstream.shards can return",
                time_left.as_secs()
            );
        }
        if is_due && !has_topic && failed_at.is_none_or(|at| runtime.now() >= at + CREATE_INTERVAL) {
            match persist(settings, || import::prepare(settings)).await {
                // The view may have changed meanwhile.
                Ok(()) => has_topic = true,
                Err(why) if failed_at.replace(runtime.now()).is_none() => {
                    tracing::warn!("one node serves all groups, and the others stand by: {why}");
                }
                Err(_) => {}
            }
        } else if !is_due || !has_topic {
            layout.send_replace(Layout::Fixed);
        } else if placement.owners.first() == Some(&settings.node_id) {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// Waits until Kafka confirms this node's view again.
async fn confirm_view(directory: &Directory) {
    let (asked_at, mut view) = (directory.runtime.now(), directory.view.clone());
    if view
        .wait_for(|view| view.confirmed_at > Some(asked_at))
        .await
        .is_err()
    {
        std::future::pending::<()>().await;
    }
}

/// Returns this node's shard, and takes one if it has none.
async fn take_shard(directory: &Directory) -> Result<u16, String> {
    let (node, mut has_warned) = (directory.settings.node_id, false);
    unless(
        directory.wait_for(|table| table.version > 0),
        import::found(directory),
    )
    .await
    .transpose()?;
    loop {
        if let Some(shard) = directory.table().shard_at(node) {
            return Ok(shard);
        }
        // The others close the shard of a node that is not in the group.
        confirm_view(directory).await;
        directory
            .update(|table| {
                Vec::from_iter(rules::take_shard(
                    table,
                    node,
                    &directory.nodes(),
                    directory.shards(),
                ))
            })
            .await;
        if directory.table().shard_at(node).is_none() && !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                "all {} shards have a node; this one serves nothing until another stops",
                directory.shards()
            );
        }
    }
}

/// Returns the change that closes the shard of a node.
fn close(table: &Table, node: i32) -> Vec<Change> {
    let closing = |shard| {
        Change::Shard(
            shard,
            Some(ShardEntry {
                phase: Phase::Closing,
                ..table.shards[&shard]
            }),
        )
    };
    Vec::from_iter(table.shard_at(node).map(closing))
}

async fn serve(
    driver: &mut impl Driver,
    directory: &Arc<Directory>,
    stop: watch::Receiver<bool>,
) -> Result<(), String> {
    let (settings, node) = (&directory.settings, directory.settings.node_id);
    if directory.table().version > 0 {
        driver.stand_by(Some(&settings::as_journal(&directory.table())))?;
    }
    let process = fitness::Process::new(&directory.runtime, driver.profile());
    while let Some(shard) = unless(stopped(stop.clone()), take_shard(directory))
        .await
        .transpose()?
    {
        let seat = Seat {
            directory: Arc::clone(directory),
            shard,
            process: Arc::clone(&process),
        };
        let _standby = directory.runtime.spawn(standby::run(seat.clone()));
        let withdrawn = async {
            stopped(stop.clone()).await;
            fitness::withdraw(&seat).await;
        };
        let end = unless(
            withdrawn,
            directory.wait_for(|table| table.shard_at(node) != Some(shard)),
        );
        supervise_until(driver, settings, Some(seat.clone()), &directory.view, end).await?;
    }
    // The standby need not wait for the nodes' group. The last node keeps its shard for its next start.
    if directory.routes().nodes().any(|other| other != node) {
        directory
            .runtime
            .within(4 * RETRY, directory.update(|table| close(table, node)))
            .await;
    }
    Ok(())
}

/// Returns a journal with a group's state, for a tool that runs while no node does.
pub(super) async fn journal_of(settings: &Settings, group: &str) -> Result<Contents, Error> {
    let directory = Directory::open(settings, watch::channel(View::default()).1).await?;
    let directory = directory.ok_or_else(|| Error::Unusable(directory::deleted(settings)))?;
    let (table, group) = (directory.table(), directory::Item::Group(group));
    match table.shard_of(group) {
        _ if table.version == 0 || table.is_in_transit(group) => {
            Err(Error::Unusable("the group was moving between nodes".to_owned()))
        }
        Some(shard) => Ok(directory.journal(shard).await?.contents().clone()),
        None => Ok(Contents::default()),
    }
}
