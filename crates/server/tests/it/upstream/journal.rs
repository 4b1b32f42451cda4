//! The journal in a Kafka partition: the fence, large writes, and trimming.

use anabranch_upstream::cluster::Cluster;
use anabranch_upstream::journal::{Error, Follower, Kind, StateTopic, put_entry};
use bytes::Bytes;

use super::*;
use crate::divided::listed;

async fn follower(kafka: &TestServer) -> Follower {
    let cluster = Cluster::new(&in_front_of(kafka.address()).bootstrap, Default::default(), 4);
    let topic = StateTopic::find_or_create(&cluster, "t", 1).await.unwrap();
    Follower::open(cluster, topic, 0).await.unwrap()
}

fn entry(text: &str) -> Bytes {
    let mut payload = Vec::new();
    put_entry(&mut payload, text.as_bytes());
    payload.into()
}

#[tokio::test]
async fn a_former_owner_has_nothing_acknowledged_and_its_successor_waits_for_the_lease() {
    let kafka = kafka().await;
    let mut former = follower(&kafka).await.claim(1).await.unwrap();
    let sent_at = std::time::Instant::now();
    former.append(Kind::Entries, entry("before")).await.unwrap();
    let mut successor = follower(&kafka).await.claim(2).await.unwrap();
    assert!(sent_at.elapsed() > anabranch_upstream::journal::LEASE);
    assert_eq!(
        former.append(Kind::Entries, entry("deposed")).await,
        Err(Error::Deposed)
    );
    // A void record and a foreign one lie before this write.
    kafka.client().await.produce("t", 0, batch(&["foreign"])).await;
    successor.append(Kind::Entries, entry("after")).await.unwrap();
    assert_eq!(follower(&kafka).await.contents().entries, ["before", "after"]);
}

#[tokio::test]
async fn the_partition_is_trimmed_to_the_snapshot_before_the_last() {
    let kafka = kafka().await;
    let mut writer = follower(&kafka).await.claim(1).await.unwrap();
    // Each takes three records.
    let snapshot = |byte| Bytes::from(vec![byte; 1_200_000]);
    for byte in [1, 2] {
        writer.append(Kind::Entries, entry("old")).await.unwrap();
        writer.append(Kind::Snapshot, snapshot(byte)).await.unwrap();
    }
    writer.append(Kind::Entries, entry("new")).await.unwrap();
    until(async || listed(&mut kafka.client().await, -2, -1).await.1 == 2).await;
    let replayed = follower(&kafka).await;
    assert!(replayed.contents().snapshot == Some(snapshot(2)));
    assert_eq!(replayed.contents().entries, ["new"]);
}
