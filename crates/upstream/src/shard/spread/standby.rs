//! A node follows the journal of the shard before its own. If that shard's node is gone, it fences the journal and
//! spreads its topics and groups over the others. It is also the witness if that node cannot write.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::node::{Node, Options};

use super::{Seat, close, confirm_view};
use crate::directory::rules::{self, Live};
use crate::directory::table::{Change, Phase, ShardEntry, Table, Transfer};
use crate::directory::{Directory, Item, POLL_MS, load, standing};
use crate::journal::{Error, Kind};
use crate::kafka::unless;
use crate::nodes;
use crate::shard::role::{PATIENCE, RETRY};
use crate::shard::{replay, session_grace};

/// Stands by for the shards that the rules give this one.
pub(super) async fn run(
    Seat {
        directory,
        shard: own,
        ..
    }: Seat,
) {
    let mut tasks = BTreeMap::new();
    loop {
        let table = directory.table();
        let live = directory.live(&table);
        let wards = Vec::from_iter(
            table
                .shards
                .keys()
                .copied()
                .filter(|shard| rules::standby(&live, *shard) == Some(own)),
        );
        tasks.retain(|shard, _| wards.contains(shard));
        for shard in wards {
            tasks
                .entry(shard)
                .or_insert_with(|| directory.runtime.spawn(guard(Arc::clone(&directory), own, shard)));
        }
        directory
            .runtime
            .within(RETRY, directory.wait_for(|next| next.version > table.version))
            .await;
    }
}

async fn guard(directory: Arc<Directory>, own: u16, shard: u16) {
    let mut warned_at = directory.runtime.now();
    loop {
        if let Err(error) = take_over(&directory, own, shard).await
            && directory.runtime.now() >= warned_at + PATIENCE
        {
            tracing::warn!(shard, "cannot stand by for the shard, trying again: {error}");
            warned_at = directory.runtime.now();
        }
        directory.runtime.wait(RETRY).await;
    }
}

/// Waits until a shard is closing, and closes it if its node is gone. Returns its entry.
async fn await_closing(directory: &Directory, shard: u16) -> ShardEntry {
    loop {
        let entry = directory.table().shards.get(&shard).copied();
        let is_same = |table: &Table| table.shards.get(&shard).copied() == entry;
        if let Some(closing) = entry.filter(|entry| entry.phase == Phase::Closing) {
            return closing;
        }
        let gone = async {
            // An older view may lack a node that has just joined.
            confirm_view(directory).await;
            let is_gone = |entry: &ShardEntry| !directory.nodes().contains(&entry.node);
            let decide = |table: &Table| {
                entry
                    .filter(|entry| is_gone(entry) && is_same(table))
                    .map_or_else(Vec::new, |entry| close(table, entry.node))
            };
            directory.update(decide).await;
        };
        unless(directory.wait_for(|table| !is_same(table)), gone).await;
    }
}

/// Returns the node of a shard; `None` if it is gone.
fn node_of(directory: &Directory, shard: u16) -> Option<nodes::Node> {
    let id = directory.table().shards.get(&shard)?.node;
    let view = directory.view.borrow();
    view.placement.nodes.iter().find(|node| node.id == id).cloned()
}

async fn take_over(directory: &Directory, own: u16, shard: u16) -> Result<(), Error> {
    let mut journal = directory.journal(shard).await?;
    // The view has a node's addresses only while it lives.
    let mut former = None;
    let mut witness = nodes::Witness::default();
    let needed = directory.written_by(own);
    let following = async {
        loop {
            former = node_of(directory, shard).or(former.take());
            if let Err(error) = journal.read(POLL_MS).await {
                return error;
            }
            let writer = node_of(directory, shard).map(|node| node.id);
            witness.check(&journal, writer, &needed, &directory.view).await;
        }
    };
    let entry = tokio::select! {
        biased;
        entry = await_closing(directory, shard) => entry,
        error = following => return Err(error),
    };
    journal.await_release().await;
    let former = former.filter(|node| node.id == entry.node);
    let grace_ms = session_grace::after(&directory.runtime, journal.contents(), former.as_ref()).await;
    let mut writer = journal.claim(directory.settings.node_id).await?;
    let state =
        replay(&directory.settings, Options::default(), journal.contents()).map_err(Error::Unusable)?;
    // The shard's next owner need not wait for a lease.
    writer.append(Kind::Release, bytes::Bytes::new()).await?;
    let decide = move |table: &Table| match table.shards.get(&shard) == Some(&entry) {
        true => evacuation(
            table.clone(),
            &directory.live(table),
            shard,
            state.node(),
            grace_ms,
        ),
        false => Vec::new(),
    };
    tracing::info!(
        shard,
        "node {} is gone; its topics and groups go to the others",
        entry.node
    );
    directory.update(decide).await;
    Ok(())
}

/// Returns the changes that empty a shard whose journal has led to `node`, and free it; none without a live shard.
fn evacuation(mut table: Table, live: &Live, shard: u16, node: &Node, grace_ms: u64) -> Vec<Change> {
    let Some(standby) = rules::standby(live, shard) else {
        return Vec::new();
    };
    // The table may not show the latest splits.
    for id in node.groups().groups().keys() {
        let split = node.topics_split_by(id);
        if !split.is_empty()
            && table.resides(Item::Group(id), shard)
            && let Some(entry) = table.groups.get_mut(id)
        {
            entry.topics.extend(split.iter().cloned());
            table.ties.entry(id.clone()).or_default().extend(split);
        }
    }
    let mut changes = vec![Change::Shard(shard, None)];
    let tied = table
        .ties
        .iter()
        .filter(|(id, _)| table.resides(Item::Group(id), shard));
    changes.extend(tied.map(|(id, topics)| Change::Ties(id.clone(), Some(topics.clone()))));
    for (id, transfer) in table
        .transfers
        .iter()
        .filter(|(_, transfer)| transfer.to == shard)
    {
        changes.extend(table.send(
            *id,
            Transfer {
                to: standby,
                grace_ms: grace_ms.max(transfer.grace_ms),
                ..transfer.clone()
            },
        ));
    }
    for (to, bundle) in rules::by_receiver(load::evacuate(&table, &standing::receivers(&table, live), shard))
    {
        let parcel = Arc::new(node.parcel(&bundle.topics, &bundle.groups));
        changes.extend(table.send(
            (table.version, to),
            Transfer {
                to,
                bundle,
                grace_ms,
                parcel,
            },
        ));
    }
    changes
}
