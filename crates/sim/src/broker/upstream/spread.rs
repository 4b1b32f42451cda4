//! What the server does in the default layout, around its handlers. No other file calls `shard::spread`, or asks a
//! node's directory. On fixed shards every function here lets its request pass.

use anabranch_core::Refused;
use anabranch_core::meta::Command;
use anabranch_core::node::{Node, Requested, SettingsDraft};
use anabranch_engine::fetch::{Fetch, Reads};
use anabranch_engine::rights::Denied;
use anabranch_upstream::Failure;
use anabranch_upstream::directory::Item;
use anabranch_upstream::kafka::{Kafka as _, Task};
use anabranch_upstream::nodes::Membership;
use anabranch_upstream::shard::spread::{self, Peers};
pub(crate) use anabranch_upstream::shard::spread::{Location, Stay};
use anabranch_upstream::shard::{Driver, Host, Settings, Shard, topics};
use tokio::sync::watch;
use tokio::time::Instant;

use super::kafka::FIRST_JOURNAL;
use super::node::Handle;

/// What a node knows of the deployment's layout.
#[derive(Clone, Default)]
pub(super) struct KnownLayout(watch::Sender<spread::Layout>);

impl KnownLayout {
    /// Returns the task of a node in the default layout.
    pub(super) fn run(
        &self,
        driver: impl Driver<Host = Handle> + Send + 'static,
        settings: Settings,
        membership: &mut Membership,
        stop: watch::Receiver<bool>,
    ) -> Task<Result<(), String>> {
        let peers = Peers {
            view: membership.view(),
            spreading: membership.offer_spreading(),
            return_time: std::time::Duration::ZERO,
        };
        Box::pin(spread::run(driver, settings, peers, stop, self.0.clone()))
    }

    /// Returns the journal of a node's shard; `None` without a directory. A node that has just lost its shard gets one
    /// that does not exist.
    pub(super) fn journal_at(&self, node: usize) -> Option<u16> {
        let spread::Layout::Spread(directory) = &*self.0.borrow() else {
            return None;
        };
        let shard = directory.routes().shard_at(node as i32);
        Some(shard.map_or(u16::MAX, |shard| FIRST_JOURNAL + shard))
    }
}

/// Returns the node that this one names as a topic's leader or a group's coordinator.
pub(super) fn node_of(shard: &Shard<Handle>, item: Item<'_>) -> Option<usize> {
    match shard.tenure() {
        Some(tenure) => Some(tenure.directory().routes().node(item)? as usize),
        None => Some(shard.host.link.node),
    }
}

/// Notes that a client has reached the node.
fn note_client(shard: &Shard<Handle>) {
    if let Some(tenure) = shard.tenure() {
        tenure.note_client(0);
    }
}

/// Returns the stay within which a request about a group runs; `None` unless the group is served here now.
pub(super) fn try_enter(shard: &Shard<Handle>, group: Option<&str>) -> Option<Stay> {
    note_client(shard);
    match shard.tenure().zip(group) {
        Some((tenure, group)) => tenure.try_enter(&[group.to_owned()]).ok(),
        None => Some(Stay::default()),
    }
}

/// Enters as [`try_enter`] does, after a short wait for a group that is moving.
pub(crate) async fn enter(shard: &Shard<Handle>, group: Option<&str>) -> Option<Stay> {
    note_client(shard);
    match shard.tenure().zip(group) {
        Some((tenure, group)) => tenure.enter(&[group.to_owned()]).await.ok(),
        None => Some(Stay::default()),
    }
}

/// Adopts and places topics, as for a client's Metadata request.
pub(super) async fn describe_topics(shard: &Shard<Handle>, names: &[String]) -> Result<(), Failure> {
    topics::adopt(shard, names).await?;
    spread::place_topics(shard, names).await;
    Ok(())
}

/// Places a group that is about to get state. If it `is_tied`, all its topics must be in its shard.
pub(crate) async fn admit(shard: &Shard<Handle>, group: &str, names: &[String], is_tied: bool) -> Option<()> {
    let missing = topics::missing(shard, names.iter().map(String::as_str));
    topics::adopt(shard, &missing).await.ok()?;
    spread::admit(shard, group, names, is_tied).await.ok()
}

/// Makes the change that `decide` drafts, and waits until the directory and the journal have it. Returns `None` if that
/// has failed, or is in doubt.
pub(crate) async fn change_settings<T: Send>(
    shard: &Shard<Handle>,
    arrived_at: Instant,
    mut decide: impl FnMut(&mut SettingsDraft<'_>) -> T + Send,
) -> Option<T> {
    let mut result = None;
    let mut decide = |draft: &mut SettingsDraft<'_>| {
        shard.host.configured();
        result = Some(decide(draft));
    };
    let after = spread::change_settings(shard, arrived_at, &mut decide).await;
    shard.host.configured();
    shard.host.durable(&shard.lease, after.ok()?).await?;
    result
}

/// Changes settings by [`change_settings`], for a request that arrives now.
pub(crate) async fn configure(
    shard: &Shard<Handle>,
    mut decide: impl FnMut(&Node) -> Result<Vec<Command>, Refused> + Send,
) -> Option<Result<(), Refused>> {
    let decide = |draft: &mut SettingsDraft<'_>| {
        let commands = decide(draft.node())?;
        draft.run(Requested::Changed, commands);
        Ok(())
    };
    change_settings(shard, shard.host.link.now().0, decide).await
}

/// Returns a number that rises whenever topics and groups leave the shard.
pub(super) fn departures(shard: &Shard<Handle>) -> u64 {
    shard.tenure().map_or(0, |tenure| tenure.departures())
}

/// Counts a response's traffic. Returns its partitions that have left the shard, of which nothing may be sent.
pub(super) fn moved_during(shard: &Shard<Handle>, fetch: &Fetch, reads: &Reads) -> Option<Denied> {
    note_client(shard);
    spread::moved_during(shard, fetch, reads)
}

/// Drains this node as an operator does, after undraining the others. The directory may refuse either.
pub(super) async fn drain_instead(shard: &Shard<Handle>, nodes: usize) {
    let (Some(tenure), own) = (shard.tenure(), shard.host.link.node) else {
        return;
    };
    for node in (0..nodes).filter(|node| *node != own).chain([own]) {
        drop(tenure.directory().set_drained(node as i32, node == own).await);
    }
}

/// Returns whether a node gets no work, as after repeated crashes.
pub(crate) fn is_hindered(shard: &Shard<Handle>) -> bool {
    let routes = shard.tenure().map(|tenure| tenure.directory().routes());
    routes.is_some_and(|routes| routes.hindrance(shard.host.link.node as i32).is_some())
}

/// Runs a command that sets settings: at once on fixed shards, and otherwise as a task.
pub(super) fn configure_soon(shard: &Shard<Handle>, command: Command) {
    if !is_placed(shard) {
        return shard.host.with(|core| {
            let ((), outcome) = core.engine.update(core.now, |update| update.run(vec![command]));
            core.outcomes.push(outcome);
        });
    }
    let own = shard.clone();
    shard.host.link.spawn(Box::pin(async move {
        configure(&own, |_| Ok(vec![command.clone()])).await;
    }));
}

/// Returns whether a shard is one of a directory.
pub(super) fn is_placed(shard: &Shard<Handle>) -> bool {
    shard.tenure().is_some()
}
