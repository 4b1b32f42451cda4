//! The data format of a deployment. The directory has it if there is one, and otherwise each journal of the state topic.
//!
//! In both, the record that raises it is one that older nodes cannot read, so none of them starts afterwards.

use std::sync::Arc;

use anabranch_core::data_format::{NEWEST, describe};
use tokio::sync::watch;

use super::{Host, Settings, Shard};
use crate::directory::Directory;
use crate::journal::{self, Contents, Error, Follower, Medium, Partition, StateTopic};
use crate::nodes::View;

/// Returns the format of a deployment by the journal of its shard 0. A new one starts at the newest, if all nodes can.
pub(super) fn of_deployment(first: &Contents, view: &View) -> u32 {
    if first.is_unwritten() && view.older_nodes.is_empty() {
        NEWEST
    } else {
        first.data_format()
    }
}

/// Returns the format at which to claim a journal of the state topic. A shard that is added gets that of the deployment.
pub(super) async fn for_claim(settings: &Settings, journal: &Contents, view: &View) -> Result<u32, Error> {
    if settings.index == 0 || !journal.is_unwritten() {
        return Ok(of_deployment(journal, view));
    }
    let first = first_journal(settings).await?;
    Ok(of_deployment(first.contents(), view))
}

async fn state_topic(settings: &Settings) -> Result<StateTopic, Error> {
    StateTopic::find_or_create(&settings.cluster, &settings.state_topic, settings.shards).await
}

/// Reads the journal of shard 0 in the state topic.
pub(super) async fn first_journal(settings: &Settings) -> Result<Follower, Error> {
    Follower::open(Arc::clone(&settings.cluster), state_topic(settings).await?, 0).await
}

/// Gives the engine a format that Kafka has stored.
pub(super) fn adopt(shard: &Shard<impl Host>, format: u32) {
    if shard.host.with(|core| core.engine.raise_data_format(format)) {
        tracing::info!("the upgrade is finalized: {}", describe(format, NEWEST));
    }
}

/// Reads a deployment's format from Kafka, for a tool. Returns `None` if the deployment has no state yet.
///
/// # Errors
/// [`Error`]
pub async fn stored(settings: &Settings, state: StateTopic) -> Result<Option<u32>, Error> {
    // A single node needs no permission on the directory's topic.
    if let Ok(Some(directory)) = Directory::open(settings, watch::channel(View::default()).1).await
        && directory.table().version > 0
    {
        return Ok(Some(directory.table().data_format()));
    }
    let first = Follower::open(Arc::clone(&settings.cluster), state, 0).await?;
    let journal = first.contents();
    Ok((!journal.is_unwritten()).then(|| journal.data_format()))
}

/// Raises the whole deployment to the newest format. `shard` must be an owner's. The caller bounds the time.
///
/// # Errors
/// An older node runs, or Kafka has not stored the change.
pub async fn finalize(shard: &Shard<impl Host>, mut view: watch::Receiver<View>) -> Result<(), String> {
    // An earlier view may lack a node that has just joined.
    let asked_at = Some(shard.now());
    let older = view
        .wait_for(|view| view.confirmed_at > asked_at)
        .await
        .map(|view| older_nodes(&view))
        .or(Err("this node is stopping; ask another"))?;
    if !older.is_empty() {
        return Err(format!(
            "data format {NEWEST} is too new for {}; upgrade or stop every older node first",
            older.join(", ")
        ));
    }
    if let Some(tenure) = shard.tenure() {
        let directory = tenure.directory();
        directory
            .update(|table| Vec::from_iter(table.finalize(NEWEST)))
            .await;
    } else {
        let failed = |error| format!("{error}; the upgrade may be partly finalized, so try again");
        finalize_journals(&shard.settings).await.map_err(failed)?;
    }
    adopt(shard, NEWEST);
    Ok(())
}

fn older_nodes(view: &View) -> Vec<String> {
    let older = view
        .placement
        .nodes
        .iter()
        .filter(|node| view.older_nodes.contains(&node.id));
    older.map(ToString::to_string).collect()
}

/// Raises every journal of the state topic. Their owners notice it with their next write.
async fn finalize_journals(settings: &Settings) -> Result<(), Error> {
    let topic = state_topic(settings).await?;
    for index in 0..topic.partitions as i32 {
        let partition = Partition {
            cluster: Arc::clone(&settings.cluster),
            topic: topic.clone(),
            index,
        };
        partition.append(&journal::finalized()).await?;
    }
    // The record does not count after the journal's retirement.
    if first_journal(settings).await?.contents().data_format() < NEWEST {
        return Err(Error::Deposed);
    }
    Ok(())
}
