//! Moves the state from the state topic to the directory, once.
//!
//! ```text
//! prepare the directory's topic -> retire the state topic -> write the first table
//! ```
//!
//! Any node may finish the last step after a crash. But none prepares a topic after the retirement, and none imports into
//! an unprepared one: the retired state would undo every later change of settings, users and ACLs.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_core::node::Options;
use tokio::sync::watch;

use super::persist;
use crate::directory::table::{Bundle, Change, Table, Transfer};
use crate::directory::{self, Directory, rules};
use crate::journal::{Contents, Error};
use crate::nodes::View;
use crate::shard::data_format::{self, first_journal};
use crate::shard::role::RETRY;
use crate::shard::{Settings, replay, session_grace};

/// Prepares the directory's topic, unless the state topic is retired.
pub(super) async fn prepare(settings: &Settings) -> Result<(), Error> {
    if first_journal(settings).await?.contents().is_retired {
        return Ok(());
    }
    Directory::prepare(settings).await
}

/// Checks that the directory still exists if a journal of the state topic was retired for it.
///
/// # Errors
/// [`Error`]
pub async fn check_successor(settings: &Settings, journal: &Contents) -> Result<(), Error> {
    if !journal.is_retired {
        return Ok(());
    }
    if let Some(directory) = Directory::open(settings, watch::channel(View::default()).1).await?
        && directory.is_original().await
    {
        return Ok(());
    }
    Err(Error::Unusable(directory::deleted(settings)))
}

/// Retires the state topic, and writes the first table, with all state on its way to this node's shard.
pub(super) async fn found(directory: &Directory) -> Result<(), String> {
    let settings = &directory.settings;
    let retire = || async {
        let mut journal = first_journal(settings).await?;
        if journal.contents().is_retired {
            // The former owner has the clients, so it goes first.
            directory.runtime.wait(8 * RETRY).await;
            check_successor(settings, journal.contents()).await?;
        }
        journal.retire().await.map(|()| journal.contents().clone())
    };
    let journal = persist(settings, retire).await?;
    let grace_ms = session_grace::after(&directory.runtime, &journal, None).await;
    let changes = {
        let state = replay(settings, Options::default(), &journal)?;
        let node = state.node();
        let bundle = Bundle {
            topics: node.topics().map(|topic| topic.name.clone()).collect(),
            groups: node.stored_group_ids(),
        };
        let parcel = Arc::new(node.parcel(&bundle.topics, &bundle.groups));
        let mut changes = Table::default().send(
            (0, 0),
            Transfer {
                to: 0,
                bundle,
                grace_ms,
                parcel,
            },
        );
        changes.extend(rules::take_shard(
            &Table::default(),
            settings.node_id,
            &BTreeSet::new(),
            directory.shards(),
        ));
        changes.extend(
            node.shared_settings()
                .into_iter()
                .map(|(key, value)| Change::Setting(key, Some(value))),
        );
        let format = data_format::of_deployment(&journal, &directory.view.borrow());
        changes.extend(Table::default().finalize(format));
        changes
    };
    tracing::info!(
        "the state moves to {}, and all nodes share the work",
        directory::topic_name(&settings.deployment)
    );
    directory
        .update(|table| {
            if table.version == 0 {
                changes.clone()
            } else {
                Vec::new()
            }
        })
        .await;
    Ok(())
}
