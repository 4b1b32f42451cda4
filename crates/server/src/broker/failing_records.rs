//! The task that moves the records at which consumer groups fail to their dead-letter topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::Effects;
use anabranch_core::group::elastic::{FailingRecord, FailingState};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::Broker;
use super::backend::NotHeld;

/// The pause between two attempts for one group.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs a task for each group with such a record, so that one that waits for Kafka delays no other.
pub(super) async fn run(broker: Arc<Broker>) {
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
    loop {
        running.retain(|_, task| !task.is_finished());
        for record in given_up(&broker) {
            running
                .entry(record.group)
                .or_insert_with_key(|group| tasks.spawn(attempt(Arc::clone(&broker), group.clone())));
        }
        tokio::select! {
            () = broker.parking_wanted.notified() => {}
            Some(_) = tasks.join_next() => {}
        }
    }
}

fn given_up(broker: &Broker) -> Vec<FailingRecord> {
    broker.with(|core| core.node().groups().given_up_records().collect())
}

async fn attempt(broker: Arc<Broker>, group: String) {
    let work = async {
        for record in given_up(&broker).iter().filter(|record| record.group == group) {
            if let Err(why) = park(&broker, record).await {
                broker.group(|groups, topics, now| ((), groups.parking_failed(now, topics, record, &why)));
            }
        }
    };
    broker.backend.while_group_stays(&group, Box::pin(work)).await;
    sleep(RETRY_PAUSE).await;
}

async fn park(broker: &Arc<Broker>, record: &FailingRecord) -> Result<(), String> {
    let letters = broker
        .with(|core| core.node().letter_of(record))
        .ok_or("its topic is deleted")?;
    if record.state == FailingState::LetterDue {
        super::shares::write(broker, letters.clone()).await?;
        broker.group(|groups, _, _| {
            groups.letter_written(record);
            ((), Effects::default())
        });
    }
    let held = broker
        .backend
        .hold_group(&record.group, &letters.source, record.key.1)
        .await
        .map_err(NotHeld::into_reason)?;
    if held.is_none() && broker.backend.has_other_coordinators() {
        return Err("no member of the group is at this node".to_owned());
    }
    let inherited = held.as_ref().and_then(|held| held.committed.clone());
    let ((), after) = broker.group(|groups, topics, now| ((), groups.park(now, topics, record, inherited)));
    broker
        .shared
        .durable
        .reached(after)
        .await
        .map_err(|_| "the broker's state cannot be written".to_owned())
}
